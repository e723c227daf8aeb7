import Primitives

/// A client's identity and per-connection settings.
struct RESPClientState {
    /// What a client can turn on. RESET turns it off again.
    struct Switches: OptionSet {
        let rawValue: UInt8

        static let noEvict = Switches(rawValue: 1 << 0)
        static let noTouch = Switches(rawValue: 1 << 1)
        static let monitor = Switches(rawValue: 1 << 2)
        /// READONLY, on the cluster listener.
        static let readsReplicas = Switches(rawValue: 1 << 3)
        /// `REPLCONF rdb-only`: the client wants an RDB file without the replication stream. It survives RESET.
        static let rdbOnly = Switches(rawValue: 1 << 4)
        /// `REPLCONF rdb-format valkey`: that file is for Valkey.
        static let valkeyFormat = Switches(rawValue: 1 << 5)
        /// `CLIENT CAPA offsets`: see `PushStyle.offsets`.
        static let showsOffsets = Switches(rawValue: 1 << 6)
    }

    /// Unique in the node (CLIENT ID).
    let id: UInt64
    let address: String
    let created: Instant
    private(set) var user: RedisUser
    private(set) var isAuthenticated: Bool
    private(set) var name: [UInt8] = []
    private(set) var libraryName: [UInt8] = []
    private(set) var libraryVersion: [UInt8] = []
    private(set) var database = 0
    private var switches: Switches = []
    private(set) var lastActivity: Instant
    /// The row of the last command in the `CommandRegistry`, and its subcommand in lower case.
    private(set) var lastCommand: Int?
    private(set) var lastSubcommand = ""

    init(id: UInt64, address: String, defaultUser: RedisUser, now: Instant) {
        self.id = id
        self.address = address
        user = defaultUser
        isAuthenticated = defaultUser.isOpen
        created = now
        lastActivity = now
    }

    mutating func recordActivity(at now: Instant) { lastActivity = now }

    mutating func recordCommand(_ row: Int) {
        lastCommand = row
        if !lastSubcommand.isEmpty { lastSubcommand = "" }
    }

    mutating func recordCommand(_ row: Int, subcommand: [UInt8]) {
        lastCommand = row
        lastSubcommand = String(decoding: subcommand, as: UTF8.self).lowercased()
    }

    // MARK: The user

    mutating func logIn(as user: RedisUser) {
        self.user = user
        isAuthenticated = true
    }

    /// Adopts the user's new rules. If the default user no longer needs a password, its clients count as authenticated.
    mutating func follow(_ changed: RedisUser) {
        assert(changed.name == user.name, "it is the same user")
        user = changed
        if changed.name == RedisUser.defaultName, changed.isOpen { isAuthenticated = true }
    }

    // MARK: Settings

    func has(_ wanted: Switches) -> Bool { switches.contains(wanted) }

    mutating func turn(_ changed: Switches, on isOn: Bool) {
        if isOn { switches.insert(changed) } else { switches.remove(changed) }
    }

    mutating func select(_ database: Int) { self.database = database }

    /// Returns an error if the name is not allowed.
    mutating func setName(_ name: [UInt8], limit: Int) -> String? {
        if name.count > limit { return "ERR client name too long" }
        guard RESPClientState.isWord(name) else {
            return "ERR Client names cannot contain spaces, newlines or special characters."
        }
        self.name = name
        return nil
    }

    /// CLIENT SETINFO. Returns an error if the option or its value is not allowed.
    mutating func setLibrary(_ option: String, to value: [UInt8]) -> String? {
        guard value.count <= 256, RESPClientState.isWord(value) else {
            return "ERR \(option.lowercased()) cannot contain spaces, newlines or special characters."
        }
        switch option.lowercased() {
        case "lib-name": libraryName = value
        case "lib-ver": libraryVersion = value
        default: return "ERR Unrecognized option '\(option)'"
        }
        return nil
    }

    /// Anything else would break the lines of CLIENT LIST.
    private static func isWord(_ bytes: [UInt8]) -> Bool { bytes.allSatisfy { $0 >= 33 && $0 <= 126 } }

    /// For RESET, which keeps the library name and version.
    mutating func reset(defaultUser: RedisUser) {
        user = defaultUser
        isAuthenticated = defaultUser.isOpen
        name = []
        database = 0
        switches.formIntersection(.rdbOnly)
    }
}
