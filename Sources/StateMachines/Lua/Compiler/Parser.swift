/// Compiles a script in a single pass, emitting code as it reads tokens.
struct Parser {
    var lexer: Lexer
    var token: Token
    var lookahead: Token?
    var function: FunctionBuilder
    let heap: Heap
    /// The nesting depth of statements and expressions, which consumes the thread's stack.
    private var depth = 0

    private static let depthMax = 200

    static func parse(_ source: [UInt8], chunk: String, heap: Heap) throws(LuaSyntaxError) -> Prototype {
        var lexer = Lexer(source, chunk: chunk)
        let first = try lexer.next()
        var parser = Parser(lexer: lexer, token: first, heap: heap)
        parser.function.hasVarargs = true
        try parser.block()
        try parser.check(.endOfInput)
        return parser.function.finish()
    }

    private init(lexer: Lexer, token: Token, heap: Heap) {
        self.lexer = lexer
        self.token = token
        self.heap = heap
        function = FunctionBuilder(parent: nil, chunk: lexer.chunk, heap: heap, firstLine: 0)
    }

    // MARK: Tokens

    // None of these is inlined: expressions may nest 200 levels deep, and each copy of a token in the stack frames of
    // their functions would count as often.

    @inline(never)
    mutating func advance() throws(LuaSyntaxError) {
        function.line = token.line
        if let next = lookahead {
            token = next
            lookahead = nil
        } else {
            token = try lexer.next()
        }
    }

    @inline(never)
    mutating func peek() throws(LuaSyntaxError) -> Token.Kind {
        if let next = lookahead { return next.kind }
        let next = try lexer.next()
        lookahead = next
        return next.kind
    }

    @inline(never)
    func error(_ text: String) -> LuaSyntaxError { lexer.error(text, near: token.range) }

    @inline(never)
    func check(_ kind: Token.Kind) throws(LuaSyntaxError) {
        if token.kind != kind { throw error("'\(kind.rawValue)' expected") }
    }

    @inline(never)
    mutating func take(_ kind: Token.Kind) throws(LuaSyntaxError) -> Bool {
        guard token.kind == kind else { return false }
        try advance()
        return true
    }

    @inline(never)
    mutating func expect(_ kind: Token.Kind) throws(LuaSyntaxError) {
        try check(kind)
        try advance()
    }

    /// Expects the end of what began with `opening` in the given line.
    @inline(never)
    mutating func expect(_ kind: Token.Kind, closing opening: Token.Kind, at line: Int) throws(LuaSyntaxError) {
        if token.kind == kind { return try advance() }
        if line == token.line { return try check(kind) }
        throw error("'\(kind.rawValue)' expected (to close '\(opening.rawValue)' at line \(line))")
    }

    @inline(never)
    mutating func name() throws(LuaSyntaxError) -> [UInt8] {
        try check(.name)
        let name = token.bytes
        try advance()
        return name
    }

    mutating func enterLevel() throws(LuaSyntaxError) {
        depth += 1
        if depth > Parser.depthMax { throw lexer.error("chunk has too many syntax levels", near: nil) }
    }

    mutating func leaveLevel() { depth -= 1 }

    // MARK: Blocks

    private var isBlockEnd: Bool {
        switch token.kind {
        case .else, .elseif, .end, .endOfInput, .until: true
        default: false
        }
    }

    /// The statements up to the end of a block. The caller makes the block of the function builder.
    mutating func block() throws(LuaSyntaxError) {
        try enterLevel()
        var isLast = false
        while !isLast, !isBlockEnd {
            isLast = try statement()
            _ = try take(.semicolon)
            function.releaseTemporaries()
        }
        leaveLevel()
    }

    private mutating func innerBlock(isLoop: Bool = false) throws(LuaSyntaxError) {
        function.enterBlock(isLoop: isLoop)
        try block()
        function.leaveBlock()
    }

    // MARK: Statements

    /// Returns true if no statement may follow in the block.
    private mutating func statement() throws(LuaSyntaxError) -> Bool {
        let line = token.line
        switch token.kind {
        case .if: try ifStatement(line)
        case .while: try whileStatement(line)
        case .do:
            try advance()
            try innerBlock()
            try expect(.end, closing: .do, at: line)
        case .for: try forStatement(line)
        case .repeat: try repeatStatement(line)
        case .function: try functionStatement(line)
        case .local:
            try advance()
            if try take(.function) { try localFunction() } else { try localStatement() }
        case .return:
            try returnStatement()
            return true
        case .break:
            try advance()
            if !function.emitBreak() { throw error("no loop to break") }
            return true
        default: try expressionStatement()
        }
        return false
    }

    private mutating func condition() throws(LuaSyntaxError) -> [Int] {
        var condition = try expression()
        try function.continueWhenTrue(&condition)
        return condition.whenFalse
    }

    private mutating func ifStatement(_ line: Int) throws(LuaSyntaxError) {
        var ends: [Int] = []
        var skipped = try conditionalBlock()
        while token.kind == .elseif {
            ends.append(function.emit(.jump))
            function.patch(skipped, to: function.here)
            skipped = try conditionalBlock()
        }
        if try take(.else) {
            ends.append(function.emit(.jump))
            function.patch(skipped, to: function.here)
            skipped = []
            try innerBlock()
        }
        function.patch(skipped + ends, to: function.here)
        try expect(.end, closing: .if, at: line)
    }

    /// `if … then` or `elseif … then` with its block. Returns the jumps that skip the block.
    private mutating func conditionalBlock() throws(LuaSyntaxError) -> [Int] {
        try advance()
        let skipped = try condition()
        try expect(.then)
        try innerBlock()
        return skipped
    }

    private mutating func whileStatement(_ line: Int) throws(LuaSyntaxError) {
        try advance()
        let start = function.here
        let exits = try condition()
        function.enterBlock(isLoop: true)
        try expect(.do)
        try innerBlock()
        function.emit(.jump, 0, 0, start)
        try expect(.end, closing: .while, at: line)
        function.leaveBlock()
        function.patch(exits, to: function.here)
    }

    private mutating func repeatStatement(_ line: Int) throws(LuaSyntaxError) {
        try advance()
        let start = function.here
        function.enterBlock(isLoop: true)
        // The condition sees the variables of the body.
        function.enterBlock()
        try block()
        try expect(.until, closing: .repeat, at: line)
        let exits = try condition()
        // Both ways out of the body have to close its upvalues, and only a jump back counts instructions.
        _ = function.emitBreak()
        function.patch(exits, to: function.here)
        function.leaveBlock()
        function.emit(.jump, 0, 0, start)
        function.leaveBlock()
    }

    private mutating func forStatement(_ line: Int) throws(LuaSyntaxError) {
        try advance()
        function.enterBlock(isLoop: true)
        let first = try name()
        switch token.kind {
        case .assign: try numericLoop(first, line)
        case .comma, .in: try genericLoop(first, line)
        default: throw error("'=' or 'in' expected")
        }
        try expect(.end, closing: .for, at: line)
        function.leaveBlock()
    }

    /// Declares variables that scripts cannot name, because of the parentheses.
    private func declareHidden(_ names: [String]) throws(LuaSyntaxError) {
        try function.declare(names.map { Array("(for \($0))".utf8) })
    }

    private mutating func numericLoop(_ name: [UInt8], _ line: Int) throws(LuaSyntaxError) {
        let base = function.firstFree
        try advance()
        try expressionToNext()
        try expect(.comma)
        try expressionToNext()
        if try take(.comma) {
            try expressionToNext()
        } else {
            var step = Expression(.number(1))
            try function.moveToNext(&step)
        }
        try declareHidden(["index", "limit", "step"])
        try expect(.do)
        let prepare = function.emit(.prepareLoop, base)
        let start = function.here
        try loopBody([name])
        function.change(prepare) { [here = function.here] in $0.c = Int32(here) }
        function.emit(.loop, base, 0, start)
        function.setLine(line)
    }

    private mutating func genericLoop(_ first: [UInt8], _ line: Int) throws(LuaSyntaxError) {
        let base = function.firstFree
        var names = [first]
        while try take(.comma) { names.append(try name()) }
        try expect(.in)
        let expressionLine = token.line
        let list = try expressionList()
        var last = list.last
        try adjust(to: 3, from: list.count, &last)
        function.release(to: base + 3)
        try declareHidden(["generator", "state", "control"])
        try expect(.do)
        let prepare = function.emit(.jump)
        let start = function.here
        try loopBody(names)
        function.patch([prepare], to: function.here)
        // The call needs three registers after the hidden variables.
        try function.reserve(3)
        function.release(to: base + 3)
        function.emit(.callIterator, base, 0, names.count)
        function.setLine(expressionLine)
        function.emit(.loopIterator, base, 0, start)
        function.setLine(expressionLine)
    }

    private mutating func loopBody(_ names: [[UInt8]]) throws(LuaSyntaxError) {
        function.enterBlock()
        try function.declare(names)
        try function.reserve(names.count)
        try block()
        function.leaveBlock()
    }

    private mutating func localStatement() throws(LuaSyntaxError) {
        var names = [try name()]
        while try take(.comma) { names.append(try name()) }
        try function.admit(names.count)
        var last = Expression(.none)
        var count = 0
        if try take(.assign) { (last, count) = try expressionList() }
        try adjust(to: names.count, from: count, &last)
        try function.declare(names)
    }

    private mutating func localFunction() throws(LuaSyntaxError) {
        let name = try self.name()
        // The function sees its own name.
        try function.declare([name])
        try function.reserve(1)
        let register = function.activeCount - 1
        var body = try functionBody(isMethod: false, line: token.line)
        try function.store(&body, in: Expression(.local(register)))
    }

    private mutating func functionStatement(_ line: Int) throws(LuaSyntaxError) {
        try advance()
        var target = try function.resolve(try name())
        var isMethod = false
        while token.kind == .dot || token.kind == .colon {
            isMethod = token.kind == .colon
            try field(&target)
            if isMethod { break }
        }
        var body = try functionBody(isMethod: isMethod, line: line)
        try function.store(&body, in: target)
        // The error for a global is that of the line where the function begins.
        function.setLine(line)
    }

    private mutating func returnStatement() throws(LuaSyntaxError) {
        try advance()
        if isBlockEnd || token.kind == .semicolon {
            function.emit(.return)
            return
        }
        let list = try expressionList()
        var last = list.last
        if last.hasManyResults {
            try function.setResults(last, -1)
            if case .call(let place) = last.kind, list.count == 1 { function.change(place) { $0.opcode = .tailCall } }
            function.emit(.return, function.activeCount, -1)
        } else if list.count == 1 {
            let register = try function.moveToAny(&last)
            function.emit(.return, register, 1)
        } else {
            try function.moveToNext(&last)
            function.emit(.return, function.activeCount, list.count)
        }
    }

    // MARK: Assignments

    private mutating func expressionStatement() throws(LuaSyntaxError) {
        let first = try primaryExpression()
        if case .call(let place) = first.kind {
            function.change(place) { $0.c = 0 }
            return
        }
        var targets: [Expression] = []
        var next = first
        while true {
            switch next.kind {
            case .local, .upvalue, .global, .indexed: break
            default: throw error("syntax error")
            }
            if case .local(let register) = next.kind { try protect(register, in: &targets) }
            targets.append(next)
            guard try take(.comma) else { break }
            next = try primaryExpression()
        }
        try expect(.assign)
        let list = try expressionList()
        var last = list.last
        if list.count == targets.count, let target = targets.last {
            // The last value needs no register of its own.
            if last.hasManyResults { function.read(&last) }
            try function.store(&last, in: target)
            targets.removeLast()
        } else {
            try adjust(to: targets.count, from: list.count, &last)
            function.release(to: function.firstFree - max(0, list.count - targets.count))
        }
        while let target = targets.popLast() {
            var value = Expression(.register(function.firstFree - 1))
            try function.store(&value, in: target)
        }
    }

    /// In `t[i], i = 1, 2`, the first target means the old `i`: it gets a copy.
    private func protect(_ register: Int, in targets: inout [Expression]) throws(LuaSyntaxError) {
        let copy = function.firstFree
        var isNeeded = false
        for index in targets.indices {
            guard case .indexed(let table, let key) = targets[index].kind else { continue }
            guard table == register || key == register else { continue }
            isNeeded = true
            targets[index].kind = .indexed(table: table == register ? copy : table, key: key == register ? copy : key)
        }
        guard isNeeded else { return }
        function.emit(.move, copy, 0, register)
        try function.reserve(1)
    }

    /// Pads or truncates an expression list to `wanted` values, in the next registers.
    private func adjust(to wanted: Int, from count: Int, _ last: inout Expression) throws(LuaSyntaxError) {
        let missing = wanted - count
        if last.hasManyResults {
            let results = max(0, missing + 1)
            try function.setResults(last, results)
            if results > 1 { try function.reserve(results - 1) }
            return
        }
        if case .none = last.kind {} else { try function.moveToNext(&last) }
        guard missing > 0 else { return }
        let register = function.firstFree
        try function.reserve(missing)
        function.emit(.loadNil, register, 0, register + missing - 1)
    }
}
