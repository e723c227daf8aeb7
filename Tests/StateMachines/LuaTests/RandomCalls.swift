import Primitives

/// Writes scripts that call the libraries of Redis with random values, right and wrong ones.
///
/// Their tables have at most one key that is not an index, because the order of several differs from that in Redis.
struct RandomCalls {
    private var random: Xoshiro256

    static func text(seed: UInt64) -> String {
        var calls = RandomCalls(random: Xoshiro256(seed: seed))
        return "return " + (0..<8).map { _ in "pcall(\(calls.call()))" }.map { "{\($0)}" }.joined(separator: ", ")
    }

    private mutating func below(_ bound: Int) -> Int { Int(random.next() % UInt64(bound)) }

    private mutating func choose(_ choices: [String]) -> String { choices[below(choices.count)] }

    private mutating func call() -> String {
        switch below(8) {
        case 0: return "cjson.encode, \(value())"
        case 1: return "cjson.decode, cjson.encode(\(table(0)))"
        case 2: return "cjson.decode, \(json())"
        case 3: return "cmsgpack.pack, \(value()), \(value())"
        case 4: return "cmsgpack.unpack, \(below(2) == 0 ? "cmsgpack.pack(\(value()))" : packed())"
        case 5:
            let (format, values) = format()
            return "struct.pack, '\(format)'\(values.map { ", " + $0 }.joined())"
        case 6: return "struct.unpack, '\(format().format)', \(bytes(below(60))), \(below(4) + 1)"
        default:
            let name = choose([
                "tobit", "bnot", "band", "bor", "bxor", "lshift", "rshift", "arshift", "rol", "ror", "bswap",
            ])
            return below(8) == 0
                ? "bit.tohex, \(number()), \(below(24) - 12)" : "bit.\(name), \(number()), \(number()), \(number())"
        }
    }

    // MARK: Values

    private mutating func number() -> String {
        let sign = below(3) == 0 ? "-" : ""
        switch below(6) {
        case 0: return sign + String(below(300))
        case 1: return sign + "2^\(below(70))"
        case 2: return sign + "(2^\(below(66)) - 1)"
        case 3: return sign + "\(below(1_000_000)) / \(below(1000) + 1)"
        case 4: return "\(sign)\(below(1_000_000_000))e\(below(60) - 30)"
        default: return sign + String(random.next() >> UInt64(below(60)))
        }
    }

    private mutating func bytes(_ count: Int) -> String {
        "'" + (0..<count).map { _ in "\\" + String(1000 + below(256)).dropFirst() }.joined() + "'"
    }

    private mutating func string() -> String {
        switch below(4) {
        case 0: return bytes(below(12))
        case 1: return "('xy'):rep(\(below(200)))"
        default: return choose(["'a'", "'a/b'", "'\\n\\t'", "'\"'", "''", "'12'", "'é€😀'", "'\\\\'"])
        }
    }

    private mutating func value(_ depth: Int = 0) -> String {
        switch below(depth > 3 ? 6 : 9) {
        case 0, 1: return number()
        case 2, 3: return string()
        case 4: return choose(["true", "false", "cjson.null"])
        case 5: return choose(["1", "0", "{}", "-1", "0.5"])
        default: return table(depth)
        }
    }

    private mutating func table(_ depth: Int) -> String {
        var items = (0..<below(5)).map { _ in value(depth + 1) }
        if below(3) == 0 {
            items.append("[\(choose([string(), "5", "20", "1.5", "-3", "true"]))] = \(value(depth + 1))")
        }
        return "{\(items.joined(separator: ", "))}"
    }

    // MARK: Formats

    private mutating func json() -> String {
        let parts = [
            "[", "]", "{", "}", ",", ":", " ", "\"a\"", "\"b\":", "1", "-2.5e3", "0x1f", "null", "true", "false", "nan",
            "inf", "\"\\\\u00e9\"", "\"\\\\ud83d\\\\ude00\"", "\"\\\\q\"", "01", "+1", "1e", "x", ".", "\"", "\\0",
        ]
        let wholes = ["[1,2,[3]]", "{\"a\":{\"b\":[]}}", "[null,\"x\",1.5]", "[{\"a\":1},{\"a\":2}]"]
        var pieces = [choose(wholes)]
        // A little damage in most of them.
        for _ in 0..<below(3) {
            var letters = Array(pieces.joined()).map(String.init)
            letters.insert(choose(parts), at: below(letters.count + 1))
            if below(2) == 0 { letters.remove(at: below(letters.count)) }
            pieces = letters
        }
        return "'\(pieces.joined())'"
    }

    private mutating func packed() -> String {
        let types = Array(0x80...0x84) + Array(0x90...0x94) + Array(0xa0...0xa4) + Array(0xc0...0xe1)
        var bytes: [Int] = []
        for _ in 0..<below(30) { bytes.append(below(2) == 0 ? types[below(types.count)] : below(6)) }
        return "'" + bytes.map { "\\" + String(1000 + $0).dropFirst() }.joined() + "'"
    }

    private mutating func format() -> (format: String, values: [String]) {
        var format = choose(["", "<", ">", "!", "!4", ">!2"])
        var values: [String] = []
        for _ in 0..<below(8) {
            let option = choose([
                "b", "B", "h", "H", "l", "L", "i", "I", "T", "f", "d", "x", "s", "c0", "c2", " ", ">", "<", "i", "I",
            ])
            format += option
            switch option {
            case "i", "I":
                format += String(below(18))
                values.append(number())
            case "s", "c0", "c2": values.append(string())
            case "x", " ", ">", "<": break
            default: values.append(number())
            }
        }
        return (format, values)
    }
}
