extension Parser {
    // MARK: Expressions

    mutating func expression() throws(LuaSyntaxError) -> Expression { try expression(above: 0) }

    /// Reads operands and operators as long as the operators bind more strongly than `limit`.
    private mutating func expression(above limit: Int) throws(LuaSyntaxError) -> Expression {
        try enterLevel()
        var left = try unaryExpression()
        while let sign = BinaryOperator(token.kind), sign.priority.left > limit {
            let line = token.line
            try advance()
            try function.prepare(&left, for: sign)
            var right = try expression(above: sign.priority.right)
            try function.combine(sign, &left, &right, line: line)
        }
        leaveLevel()
        return left
    }

    private mutating func unaryExpression() throws(LuaSyntaxError) -> Expression {
        let (sign, line) = (token.kind, token.line)
        guard sign == .not || sign == .minus || sign == .hash else { return try simpleExpression() }
        try advance()
        var operand = try expression(above: BinaryOperator.unaryPriority)
        switch sign {
        case .not: try function.not(&operand)
        case .minus: try function.negate(&operand, line: line)
        default: try function.unary(.length, &operand, line: line)
        }
        return operand
    }

    private mutating func simpleExpression() throws(LuaSyntaxError) -> Expression {
        let result: Expression
        switch token.kind {
        case .number: result = Expression(.number(token.number))
        case .string: result = Expression(.string(function.constant(token.bytes)))
        case .nil: result = Expression(.nil)
        case .true: result = Expression(.boolean(true))
        case .false: result = Expression(.boolean(false))
        case .ellipsis:
            guard function.hasVarargs else { throw error("cannot use '...' outside a vararg function") }
            function.useVarargs()
            result = Expression(.varargs(function.emit(.varargs)))
        case .leftBrace: return try tableConstructor()
        case .function:
            let line = token.line
            try advance()
            return try functionBody(isMethod: false, line: line)
        default: return try primaryExpression()
        }
        try advance()
        return result
    }

    mutating func expressionToNext() throws(LuaSyntaxError) {
        var value = try expression()
        try function.moveToNext(&value)
    }

    /// Reads a list. All values but the last are in the next registers.
    mutating func expressionList() throws(LuaSyntaxError) -> (last: Expression, count: Int) {
        var last = try expression()
        var count = 1
        while try take(.comma) {
            try function.moveToNext(&last)
            last = try expression()
            count += 1
        }
        return (last, count)
    }

    /// A name or an expression in parentheses, with all fields, indices and calls after it.
    mutating func primaryExpression() throws(LuaSyntaxError) -> Expression {
        var result: Expression
        switch token.kind {
        case .name: result = try function.resolve(try name())
        case .leftParenthesis:
            let line = token.line
            try advance()
            result = try expression()
            try expect(.rightParenthesis, closing: .leftParenthesis, at: line)
            // Parentheses truncate multiple results to one.
            function.read(&result)
        default: throw error("unexpected symbol")
        }
        while true {
            switch token.kind {
            case .dot: try field(&result)
            case .leftBracket:
                _ = try moveToTable(&result)
                var key = try bracketedKey()
                try function.index(&result, by: &key)
            case .colon:
                try advance()
                let name = try name()
                try function.method(&result, name)
                try arguments(&result)
            case .leftParenthesis, .string, .leftBrace:
                try function.moveToNext(&result)
                try arguments(&result)
            default: return result
            }
        }
    }

    private func moveToTable(_ expression: inout Expression) throws(LuaSyntaxError) -> Int {
        let register = try function.moveToAny(&expression)
        expression = Expression(.register(register))
        return register
    }

    /// `.name` or `:name`
    mutating func field(_ table: inout Expression) throws(LuaSyntaxError) {
        _ = try moveToTable(&table)
        try advance()
        var key = Expression(.string(function.constant(try name())))
        try function.index(&table, by: &key)
    }

    private mutating func bracketedKey() throws(LuaSyntaxError) -> Expression {
        try expect(.leftBracket)
        var key = try expression()
        function.read(&key)
        if key.hasJumps { _ = try function.moveToAny(&key) }
        try expect(.rightBracket)
        return key
    }

    // MARK: Calls

    /// Reads the arguments of the function that is in the last register.
    private mutating func arguments(_ called: inout Expression) throws(LuaSyntaxError) {
        guard case .register(let register) = called.kind else {
            return assertionFailure("the function has no register")
        }
        // A call within a call takes as much of the thread's stack as two other expressions.
        try enterLevel()
        let line = token.line
        var last = Expression(.none)
        switch token.kind {
        case .leftParenthesis:
            if line != function.line { throw error("ambiguous syntax (function call x new statement)") }
            try advance()
            if token.kind != .rightParenthesis {
                last = try expressionList().last
                if last.hasManyResults { try function.setResults(last, -1) }
            }
            try expect(.rightParenthesis, closing: .leftParenthesis, at: line)
        case .leftBrace: last = try tableConstructor()
        case .string:
            last = Expression(.string(function.constant(token.bytes)))
            try advance()
        default: throw error("function arguments expected")
        }
        let count: Int
        if last.hasManyResults {
            count = -1
        } else {
            if case .none = last.kind {} else { try function.moveToNext(&last) }
            count = function.firstFree - register - 1
        }
        called = Expression(.call(function.emit(.call, register, count, 1)))
        function.setLine(line)
        leaveLevel()
        // The results replace the function and its arguments; most calls have one.
        function.release(to: register + 1)
    }

    // MARK: Functions

    /// Reads parameters and body, and makes the closure.
    mutating func functionBody(isMethod: Bool, line: Int) throws(LuaSyntaxError) -> Expression {
        let outer = function
        function = FunctionBuilder(parent: outer, chunk: lexer.chunk, heap: heap, firstLine: line)
        function.line = outer.line
        try expect(.leftParenthesis)
        var names: [[UInt8]] = isMethod ? [Array("self".utf8)] : []
        while token.kind != .rightParenthesis {
            if try take(.ellipsis) {
                function.hasVarargs = true
                break
            }
            guard token.kind == .name else { throw error("<name> or '...' expected") }
            names.append(try name())
            guard try take(.comma) else { break }
            if token.kind == .rightParenthesis { throw error("<name> or '...' expected") }
        }
        try function.declare(names)
        function.parameterCount = names.count
        try function.reserve(names.count)
        if function.hasVarargs { try function.declareVarargsTable() }
        try expect(.rightParenthesis)
        try block()
        function.line = token.line
        try expect(.end, closing: .function, at: line)
        let prototype = function.finish()
        outer.line = function.line
        function = outer
        return Expression(.pending(function.emit(.closure, 0, 0, function.add(child: prototype))))
    }

    // MARK: Tables

    /// Values of a constructor that are gathered in registers before they are written together.
    private static let listMax = 50

    private mutating func tableConstructor() throws(LuaSyntaxError) -> Expression {
        let line = token.line
        let place = function.emit(.newTable)
        var table = Expression(.pending(place))
        try function.moveToNext(&table)
        let register = function.firstFree - 1
        var (listed, gathered, entries) = (0, 0, 0)
        var last = Expression(.none)
        try expect(.leftBrace)
        while token.kind != .rightBrace {
            if case .none = last.kind {
            } else {
                try function.moveToNext(&last)
                last = Expression(.none)
                if gathered == Parser.listMax {
                    function.emit(.setList, register, gathered, listed - gathered + 1)
                    function.release(to: register + 1)
                    gathered = 0
                }
            }
            if try isEntry() {
                try entry(of: register)
                entries += 1
            } else {
                last = try expression()
                listed += 1
                gathered += 1
            }
            if try !take(.comma), try !take(.semicolon) { break }
        }
        try expect(.rightBrace, closing: .leftBrace, at: line)
        if last.hasManyResults {
            try function.setResults(last, -1)
            function.emit(.setList, register, -1, listed - gathered + 1)
            listed -= 1
        } else if gathered > 0 {
            if case .none = last.kind {} else { try function.moveToNext(&last) }
            function.emit(.setList, register, gathered, listed - gathered + 1)
        }
        function.release(to: register + 1)
        function.change(place) { [listed, entries] in
            $0.b = Int16(min(listed, Int(Int16.max)))
            $0.c = Int32(min(entries, 1 << 16))
        }
        return table
    }

    /// True for `name = …` and `[…] = …`.
    private mutating func isEntry() throws(LuaSyntaxError) -> Bool {
        if token.kind == .name { return try peek() == .assign }
        return token.kind == .leftBracket
    }

    private mutating func entry(of table: Int) throws(LuaSyntaxError) {
        let free = function.firstFree
        var key: Expression
        if token.kind == .name {
            key = Expression(.string(function.constant(try name())))
        } else {
            key = try bracketedKey()
        }
        var target = Expression(.register(table))
        try function.index(&target, by: &key)
        try expect(.assign)
        var value = try expression()
        try function.store(&value, in: target)
        function.release(to: free)
    }
}
