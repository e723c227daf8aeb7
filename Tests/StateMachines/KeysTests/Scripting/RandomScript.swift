import Primitives

/// EVAL with a script that calls random commands, and does something with what they reply.
enum RandomScript {
    private static let parts = [
        "add(redis.pcall(unpack(c)))", "add(redis.call(unpack(c)))", "add(math.random(1000))",
        "add(redis.call('time')[2])", "local r = redis.pcall(unpack(c)) if type(r) == 'table' then add(#r) end",
        "redis.setresp(3) add(redis.pcall(unpack(c)))", "redis.call('publish', 'events', c[1])",
        "add(tostring(pcall(redis.call, unpack(c))))",
    ]

    static func words(_ commands: inout RandomCommands) -> [[UInt8]] {
        var script = "local all = {} local function add(x) all[#all + 1] = x == nil and 'nil' or x end\n"
        var arguments: [[UInt8]] = []
        for _ in 0..<Int(commands.random.below(3)) + 1 {
            let command = commands.next()
            script += "do local c = {unpack(ARGV, \(arguments.count + 1), \(arguments.count + command.count))} "
            script += parts[Int(commands.random.below(UInt64(parts.count)))] + " end\n"
            arguments += command
        }
        return [Array("EVAL".utf8), Array((script + "return all").utf8), [48]] + arguments
    }
}
