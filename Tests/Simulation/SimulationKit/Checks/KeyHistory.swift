import Primitives

/// The operations on one Redis key, checked for linearizability: some sequential order must explain every reply.
///
/// The search is Wing and Gong's with Lowe's memoization of dead ends ("Testing for linearizability", 2017). Histories
/// here are short and few clients share a key, which keeps it small.
package struct KeyHistory {
    package enum Action: Equatable {
        case set(UInt64)
        case increment
        case get
        /// SET NX with a time to live. The result is 1 if it has set the key, and otherwise 0.
        case lock(UInt64)
        /// PEXPIRE. The result is 1 if the key was there.
        case renew
    }

    package struct Operation {
        package var client: UInt32
        package var action: Action
        package var invoked: Instant
        /// `.distantFuture` if the outcome is unknown.
        package var returned: Instant
        /// The reply: the new value of an increment, or the value that a get read (0 if the key was missing).
        package var result: UInt64?
        /// A key that it has locked or renewed does not expire before this.
        package var keptUntil = Instant.zero

        package init(client: UInt32, action: Action, invoked: Instant, returned: Instant, result: UInt64?) {
            self.client = client
            self.action = action
            self.invoked = invoked
            self.returned = returned
            self.result = result
        }

        var isUnknown: Bool { returned == .distantFuture }
    }

    /// The key between two operations.
    private struct State: Equatable {
        /// 0 if the key does not exist.
        var value: UInt64 = 0
        /// From then on, it may expire at any moment. Only a write brings it back.
        var keptUntil = Instant.distantFuture

        /// Returns the next state, or nil if the operation cannot have had its result by `horizon`.
        func after(_ operation: Operation, by horizon: Instant) -> State? {
            let mayBeGone = value == 0 || keptUntil <= horizon && keptUntil < .distantFuture
            switch (operation.action, operation.result) {
            case (.set(let written), _): return State(value: written)
            case (.increment, let result): return result ?? value + 1 == value + 1 ? State(value: value + 1) : nil
            case (.get, 0), (.renew, 0): return mayBeGone ? State() : nil
            case (.get, let result): return result == value ? self : nil
            case (.lock, 0): return value != 0 ? self : nil
            case (.lock(let written), _): return mayBeGone ? State(value: written, keptUntil: operation.keptUntil) : nil
            case (.renew, _): return value != 0 ? State(value: value, keptUntil: operation.keptUntil) : nil
            }
        }
    }

    private static let mostSteps = 2_000_000

    package var key: String
    package var operations: [Operation] = []

    package init(key: String, operations: [Operation] = []) {
        self.key = key
        self.operations = operations
    }

    /// An unanswered read explains nothing. Nor does an unanswered `set` whose value nobody can have seen.
    private func matters(_ operation: Operation) -> Bool {
        guard operation.isUnknown else { return true }
        guard case .set(let value) = operation.action else { return operation.action != .get }
        return operations.contains { other in
            if case .set = other.action { false } else { other.action != .get || other.result == value }
        }
    }

    /// Unanswered increments are interchangeable, and so are unanswered locks whose values nobody has read.
    private func interchangeableKind(of operation: Operation) -> Action? {
        guard operation.isUnknown else { return nil }
        guard case .lock(let value) = operation.action else { return operation.action == .increment ? .increment : nil }
        return operations.contains { $0.action == .get && $0.result == value } ? nil : .lock(0)
    }

    /// Returns nil if the history is linearizable, and otherwise says why it has not passed.
    package func violation() -> String? {
        let all = operations.filter(matters).sorted { $0.invoked < $1.invoked }
        // Try operations in order of completion. Unanswered ones come last, since they may never have run.
        let likely = all.indices.sorted { all[$0].returned < all[$1].returned }
        let kinds = all.map(interchangeableKind)
        var done = [Bool](repeating: false, count: all.count)
        var seen: Set<[UInt64]> = []
        var deepest = 0
        var steps = 0

        func search(_ state: State, _ count: Int) -> Bool {
            steps += 1
            deepest = max(deepest, count)
            if all.indices.allSatisfy({ done[$0] || all[$0].isUnknown }) { return true }
            var bits = [state.value, state.keptUntil.nanoseconds]
            var word: UInt64 = 0
            for index in all.indices {
                if done[index] { word |= 1 << UInt64(index & 63) }
                if index & 63 == 63 {
                    bits.append(word)
                    word = 0
                }
            }
            bits.append(word)
            guard seen.insert(bits).inserted, steps < KeyHistory.mostSteps else { return false }
            // The next operation must have started before any remaining one returned.
            var horizon = Instant.distantFuture
            for index in all.indices where !done[index] { horizon = min(horizon, all[index].returned) }
            var tried: [Action] = []
            for index in likely where !done[index] && all[index].invoked <= horizon {
                let operation = all[index]
                if let kind = kinds[index] {
                    if tried.contains(kind) { continue }
                    tried.append(kind)
                }
                guard let next = state.after(operation, by: horizon) else { continue }
                done[index] = true
                if search(next, count + 1) { return true }
                done[index] = false
                // A matching get leaves the state unchanged, so ordering it later cannot help.
                if operation.action == .get, next == state { return false }
            }
            return false
        }
        if search(State(), 0) { return nil }
        let verdict = steps < KeyHistory.mostSteps ? "is not linearizable" : "has too many possible orders to judge"
        let lines = all.map { operation in
            let end = operation.isUnknown ? "?" : "\(operation.returned.nanoseconds / 1000)"
            let start = operation.invoked.nanoseconds / 1000
            return "  client \(operation.client) \(operation.action) \(start)...\(end) us = "
                + (operation.result.map(String.init) ?? "?")
        }
        return "\(key) \(verdict), \(deepest) of \(all.count) explained:\n" + lines.joined(separator: "\n")
    }
}
