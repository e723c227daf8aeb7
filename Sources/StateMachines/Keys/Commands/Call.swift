import Primitives

/// One command, as the keyspace executes it.
package struct Call: Sendable {
    /// The command's name comes first.
    package var arguments: [[UInt8]]
    package var database: Int
    /// The connection that waits if the command blocks. Nil if the command must not block, because it is in a
    /// transaction or because there is no connection that could wait.
    package var waiter: WaiterID?
    /// True if a script calls the command. The order of some replies is then defined.
    var isFromScript = false
    /// True if a blocked command runs again because one of its keys has changed.
    package var isRetry = false

    package init(_ arguments: [[UInt8]], database: Int = 0, waiter: WaiterID? = nil) {
        self.arguments = arguments
        self.database = database
        self.waiter = waiter
    }

    package var count: Int { arguments.count }
    package subscript(_ index: Int) -> [UInt8] { arguments[index] }

    package func integer(_ index: Int) throws(CommandError) -> Int64 {
        guard let value = Decimal.integer(arguments[index]) else { throw .notAnInteger }
        return value
    }

    package func double(_ index: Int) throws(CommandError) -> Double {
        guard let value = Decimal.double(arguments[index]) else { throw .notAFloat }
        return value
    }

    /// Returns true if the argument is this word, in any case. `word` is in lower case.
    package func isWord(_ index: Int, _ word: StaticString) -> Bool {
        index < arguments.count && Call.equals(arguments[index], word)
    }

    package static func equals(_ bytes: [UInt8], _ word: StaticString) -> Bool {
        guard bytes.count == word.utf8CodeUnitCount else { return false }
        for index in bytes.indices {
            let byte = bytes[index]
            let lower = byte >= 65 && byte <= 90 ? byte | 32 : byte
            if lower != word.utf8Start[index] { return false }
        }
        return true
    }
}

/// A connection that waits for a key: the relay that serves it, and its ticket there.
package struct WaiterID: Hashable, Comparable, Sendable {
    package var relay: UInt64
    package var session: UInt64

    package init(relay: UInt64, session: UInt64) {
        self.relay = relay
        self.session = session
    }

    package static func < (a: WaiterID, b: WaiterID) -> Bool {
        a.relay != b.relay ? a.relay < b.relay : a.session < b.session
    }
}
