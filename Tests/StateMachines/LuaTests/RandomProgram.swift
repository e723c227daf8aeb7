import Primitives

/// Writes programs that use most of the language, end soon, and depend on nothing but themselves. Many of them fail
/// with an error, which is an answer like any other.
struct RandomProgram {
    private var random: Xoshiro256
    private var text = ""
    private var depth = 0
    private var loops = 0
    /// True in the function `f`, which must not call itself for ever.
    private var isInFunction = false

    /// Variables that every program has.
    private static let variables = ["a", "b", "c", "d", "t", "f"]

    static func text(seed: UInt64) -> String {
        var program = RandomProgram(random: Xoshiro256(seed: seed))
        program.text = "local a, b, c, d = 1, 'x', 2.5, nil local t = {1, 2, 3, k = 'v'}\n"
        program.text += "local f = function(x, ...) return x, ... end\n"
        for _ in 0..<program.below(8) + 2 { program.statement() }
        return program.text + "return a, b, c, d, t"
    }

    private init(random: Xoshiro256) { self.random = random }

    private mutating func below(_ bound: Int) -> Int { Int(random.next() % UInt64(bound)) }

    private mutating func choose(_ choices: [String]) -> String { choices[below(choices.count)] }

    // MARK: Statements

    private mutating func block() {
        for _ in 0..<below(3) + 1 { statement() }
    }

    private mutating func statement() {
        depth += 1
        defer { depth -= 1 }
        let kind = depth > 4 ? below(5) : below(16)
        switch kind {
        case 0, 1, 2: text += "\(choose(["a", "b", "c", "d"])) = \(expression())\n"
        case 3: text += "t[\(expression())] = \(expression())\n"
        case 4: text += "t.\(choose(["k", "l", "m"])) = \(expression())\n"
        case 5: text += "a, \(choose(["b", "t.k", "t[a]"])) = \(expression()), \(expression())\n"
        case 6, 7:
            text += "if \(expression()) then\n"
            block()
            if below(2) == 0 {
                text += "elseif \(expression()) then\n"
                block()
            }
            if below(2) == 0 {
                text += "else\n"
                block()
            }
            text += "end\n"
        case 8:
            text += "for i = \(below(5)), \(below(8)), \(below(3) + 1) do\na = i\n"
            block()
            text += below(4) == 0 ? "if \(expression()) then break end\nend\n" : "end\n"
        case 9:
            loops += 1
            text += "local n\(loops) = 0 while n\(loops) < 4 and \(expression()) do n\(loops) = n\(loops) + 1\n"
            block()
            text += "end\n"
        case 10:
            loops += 1
            let name = "n\(loops)"
            text += "local \(name) = 0 repeat \(name) = \(name) + 1 local r = \(expression())\n"
            text += "if \(name) == 2 then f = function() r = a return r, a end end\n"
            text += "until \(name) > 3 or r\n"
        case 11:
            text += "do local \(choose(["a", "b", "t"])) = \(expression())\n"
            block()
            text += "end\n"
        case 12:
            isInFunction = true
            defer { isInFunction = false }
            text += "f = function(x, ...)\nlocal y = \(expression())\n"
            if below(2) == 0 { text += "if \(expression()) then return y end\n" }
            text += "return \(expression()), x, ...\nend\n"
        case 13:
            text += "d, c = pcall(function()\n"
            block()
            text += "return \(expression()) end)\n"
        case 14: text += "a, b = f(\(expression()), \(expression()))\n"
        default: text += "for _, v in ipairs(\(choose(["t", "{f(1, 2, 3)}", "{a, b, c}"]))) do c = v end\n"
        }
    }

    // MARK: Expressions

    private mutating func expression() -> String {
        depth += 1
        defer { depth -= 1 }
        guard depth < 8 else { return leaf() }
        switch below(isInFunction ? 17 : 22) {
        case 0...6: return leaf()
        case 7, 8, 9: return "(\(expression()) \(choose(["+", "-", "*", "/", "%"])) \(expression()))"
        case 10, 11: return "(\(expression()) \(choose(["==", "~=", "<", ">", "<=", ">="])) \(expression()))"
        case 12, 13: return "(\(expression()) \(choose(["and", "or"])) \(expression()))"
        case 14: return "\(expression()) .. \(expression())"
        case 15: return "\(choose(["not ", "- ", "#"]))\(leaf())"
        case 16: return "{\(expression()), k = \(expression()), \(expression())}"
        case 17: return choose(["t.k", "t.l", "t[1]", "t[a]", "t.k.k", "t[#t]", "(f(a))"])
        case 18: return "f(\(expression()), \(expression()))"
        case 19: return "tostring(type(\(expression())))"
        case 20: return "select('#', f(\(expression()), 2, 3))"
        default:
            let function = choose([
                "math.floor", "tonumber", "string.len", "string.upper", "math.abs", "string.reverse",
            ])
            return "\(function)(\(expression()))"
        }
    }

    private mutating func leaf() -> String {
        switch below(8) {
        case 0, 1: return String(below(12))
        case 2: return choose(["0.5", "-1", "1e3", "'10'", "'0x1f'", "''", "100"])
        case 3: return choose(["'abc'", "'x y'", "true", "false", "nil"])
        default: return choose(RandomProgram.variables)
        }
    }
}
