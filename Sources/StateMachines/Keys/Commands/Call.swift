import Primitives

/// One command, as the keyspace executes it. It borrows its arguments, and is only valid while it runs.
package struct Call {
    /// The command's name comes first.
    package var arguments: Arguments
    package var database: Int
    /// The connection that waits if the command blocks. Nil if the command must not block, because it is in a
    /// transaction or because there is no connection that could wait.
    package var waiter: WaiterID?
    /// True if a script calls the command. The order of some replies is then defined.
    var isFromScript = false
    /// True if a blocked command runs again because one of its keys has changed.
    package var isRetry = false

    package init(_ arguments: Arguments, database: Int = 0, waiter: WaiterID? = nil) {
        self.arguments = arguments
        self.database = database
        self.waiter = waiter
    }

    package var count: Int { arguments.count }
    package subscript(_ index: Int) -> BorrowedBytes { @inline(__always) get { arguments[index] } }

    /// The command that follows the first arguments of a wrapper.
    func inner(after count: Int) -> Call {
        var inner = self
        inner.arguments = arguments.part(count...)
        return inner
    }

    package func integer(_ index: Int) throws(CommandError) -> Int64 {
        guard let value = Decimal.integer(arguments[index]) else { throw .notAnInteger }
        return value
    }

    package func double(_ index: Int) throws(CommandError) -> Double {
        guard let value = Decimal.double(arguments[index]) else { throw .notAFloat }
        return value
    }

    /// Returns true if the argument is this word, in any case. `word` is in lower case.
    @inline(__always)
    package func isWord(_ index: Int, _ word: StaticString) -> Bool {
        index < arguments.count && Call.equals(arguments[index], word)
    }

    @inline(__always)
    package static func equals(_ bytes: some ByteString, _ word: StaticString) -> Bool {
        bytes.count == word.utf8CodeUnitCount && bytes.borrow { hasLetters($0, of: word.utf8Start) }
    }

    private static func hasLetters(_ bytes: BorrowedBytes, of word: UnsafePointer<UInt8>) -> Bool {
        bytes.indices.allSatisfy { KeyCommands.lower(bytes[$0]) == word[$0] }
    }
}

/// A command with arguments of its own, which can wait or be changed.
package struct StoredCall: Sendable {
    package var arguments: [[UInt8]]
    package var database: Int
    package var waiter: WaiterID?

    package init(_ arguments: [[UInt8]], database: Int = 0, waiter: WaiterID? = nil) {
        (self.arguments, self.database, self.waiter) = (arguments, database, waiter)
    }

    init(_ call: Call) { self.init(call.arguments.owned, database: call.database, waiter: call.waiter) }

    package func lend<R>(_ body: (Call) -> R) -> R {
        Arguments.lend(arguments) { body(Call($0, database: database, waiter: waiter)) }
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
