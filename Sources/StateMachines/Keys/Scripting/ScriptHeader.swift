import Primitives

/// The flags that a script or function declares.
///
/// Source: https://redis.io/docs/latest/develop/programmability/lua-api/#script-flags
struct ScriptFlags: OptionSet, Sendable {
    let rawValue: UInt8

    static let noWrites = ScriptFlags(rawValue: 1 << 0)
    /// It may write while the keys take more memory than `maxmemory`.
    static let allowOOM = ScriptFlags(rawValue: 1 << 1)
    // The other flags have no effect: all data is up to date everywhere, and the RESP server has checked the slots.

    /// In the order of their bits.
    private static let names = ["no-writes", "allow-oom", "allow-stale", "no-cluster", "allow-cross-slot-keys"]

    init(rawValue: UInt8) { self.rawValue = rawValue }

    /// Returns nil if Redis does not have the flag.
    init?(_ name: some StringProtocol) {
        guard let bit = ScriptFlags.names.firstIndex(where: { $0 == name }) else { return nil }
        rawValue = 1 << UInt8(bit)
    }

    var words: [String] {
        ScriptFlags.names.indices.filter { rawValue & 1 << UInt8($0) != 0 }.map { ScriptFlags.names[$0] }
    }

    static let all = ScriptFlags(rawValue: 1 << UInt8(names.count) - 1)
}

/// The first line of a script, as in `#!lua flags=no-writes,allow-oom`.
struct ScriptHeader: Sendable {
    /// Nil for a script without such a line. Only the commands that it calls are then checked.
    private(set) var flags: ScriptFlags?
    /// The length of the line without its newline, which is kept so that line numbers do not change.
    private(set) var length = 0

    init(_ source: [UInt8], level: UInt16) throws(CommandError) {
        guard source.starts(with: "#!".utf8) else { return }
        guard let end = source.firstIndex(of: 10) else { throw .message("ERR Invalid script shebang") }
        var declared: ScriptFlags = []
        length = end
        let words = String(decoding: source[..<end], as: UTF8.self).split(whereSeparator: \.isWhitespace)
        guard let engine = words.first, engine == "#!lua" else {
            throw .message("ERR Unexpected engine in script shebang: \(words.first ?? "")")
        }
        for word in words.dropFirst() where word != "flags=" || level < FeatureLevel.redis8Commands {
            guard word.hasPrefix("flags=") else { throw .message("ERR Unknown lua shebang option: \(word)") }
            for name in word.dropFirst(6).split(separator: ",", omittingEmptySubsequences: false) {
                guard let flag = ScriptFlags(name) else {
                    throw .message("ERR Unexpected flag in script shebang: \(name)")
                }
                declared.insert(flag)
            }
        }
        flags = declared
    }
}
