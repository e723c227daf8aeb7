/// A Lua script that stands in for a source's command whose effect depends on what the key contains.
struct TranslationScript {
    private let source: String

    func command(_ key: [UInt8], _ arguments: [[UInt8]]) -> [[UInt8]] {
        [Array("EVAL".utf8), Array(source.utf8), Array("1".utf8), key] + arguments
    }

    /// Sets fields but keeps their expiry times, which HSET would clear. Arguments: fields and values.
    static let setFieldsKeepingExpiry = TranslationScript(
        source: """
            for i = 1, #ARGV, 2 do
              local time = redis.call('HPEXPIRETIME', KEYS[1], 'FIELDS', 1, ARGV[i])[1]
              redis.call('HSET', KEYS[1], ARGV[i], ARGV[i + 1])
              if time > 0 then redis.call('HPEXPIREAT', KEYS[1], time, 'FIELDS', 1, ARGV[i]) end
            end
            """
    )

    /// HPEXPIREAT with a comparison of real times, although either may be held back. Arguments: the time, a rule (GT,
    /// LT or XX LT), and the fields.
    static let expireFieldsComparing = TranslationScript(
        source: """
            local function real(time) return time < 0 and math.huge or time % \(HeldExpiry.fields.delay) end
            local new = real(tonumber(ARGV[1]))
            for i = 3, #ARGV do
              local old = real(redis.call('HPEXPIRETIME', KEYS[1], 'FIELDS', 1, ARGV[i])[1])
              local rules = {GT = new > old, LT = new < old, ['XX LT'] = new < old and old < math.huge}
              if rules[ARGV[2]] then
                redis.call('HPEXPIREAT', KEYS[1], ARGV[1], 'FIELDS', 1, ARGV[i])
              end
            end
            """
    )
}
