import Primitives

/// The two lines of the RDB format. They share versions up to 11 and types up to 21, and give higher numbers different
/// meanings.
package enum RDBDialect: String, Sendable, CaseIterable {
    case redis
    case valkey

    /// The latest deadline that a hash field can have here, in the year 4199. Valkey allows later ones.
    package static var latestFieldDeadline: Int64 { Deadlines.latest }

    /// The dialect of a dump. No version is too new: both servers raise it with each new type, and values of the older
    /// types stay the same.
    package init(version: UInt16) { self = version < RDBDialect.valkey.newestVersion ? .redis : .valkey }

    /// The version of Redis 8.8 or Valkey 9.1, which are the newest that RESTORE accepts below feature level 6.
    var newestVersion: UInt16 { self == .redis ? 14 : 80 }

    /// False if the type number is known only from the other dialect.
    package func uses(_ type: UInt8) -> Bool {
        let own = RDBType.valkeyHash.rawValue
        return self == .valkey ? type <= own : type != own
    }
}

/// Names what an RDB file or a DUMP payload may contain, but a node cannot store.
package enum UnsupportedRDB {
    /// - Parameter content: the value, or at least its first nine bytes.
    package static func name(ofType type: UInt8, _ content: ArraySlice<UInt8> = []) -> String {
        switch type {
        case 6, 7: "value of \(module(content))"
        case 9: "zipmap hash of Redis 2.4"
        case 28: "Redis array"
        default: "value of the unknown RDB type \(type)"
        }
    }

    /// A module's data starts with an ID: the nine characters of its type's name, six bits each, and a 10-bit version.
    package static func module(_ content: ArraySlice<UInt8>) -> String {
        var reader = RDBReader(content, limit: 0)
        guard let id = reader.number() else { return "a module" }
        let alphabet = Array("ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789-_")
        let name = stride(from: UInt64(58), through: 10, by: -6).map { shift in alphabet[Int((id >> shift) & 63)] }
        return "a module (\(String(name)))"
    }
}
