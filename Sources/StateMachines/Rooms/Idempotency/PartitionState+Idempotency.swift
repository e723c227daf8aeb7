import Primitives

/// The memory of idempotency keys. Backends and clients have a limit each, so that clients cannot crowd out backends.
struct IdempotencyUsage: Equatable, Sendable {
    var backends = 0
    var clients = 0

    mutating func replace(_ old: IdempotencyUsage, with new: IdempotencyUsage) {
        backends += new.backends - old.backends
        clients += new.clients - old.clients
    }
}

/// Bounds the memory of a partition's idempotency keys. From `PartitionFormat.idempotency` on, no key is forgotten
/// within its window. Commands with new keys are refused instead, until older keys have expired.
extension PartitionState {
    /// `idempotencyLimit` until the log names another. Logs rely on it, so it must never change.
    package static let initialIdempotencyLimit = 256 << 20

    package var keepsAllKeys: Bool { format >= PartitionFormat.idempotency }

    /// The memory of all idempotency keys.
    package var idempotencyBytes: Int { idempotencyUsage.backends + idempotencyUsage.clients + receipts.byteCount }

    /// Whether the new keys of backends or of clients are refused.
    package var isFullOfKeys: Bool { isFull(for: .backend) || isFull(for: .anonymous) }

    private func isFull(for user: UserKey) -> Bool {
        let used = user == .backend ? idempotencyUsage.backends + receipts.byteCount : idempotencyUsage.clients
        return used >= idempotencyLimit && keepsAllKeys
    }

    /// Whether a command of the user may add keys to the room. The last one that may can exceed the limit.
    mutating func admitsKeys(of user: UserKey, in room: RoomName) -> Bool {
        guard isFull(for: user) else { return true }
        let (now, limits) = (now, limits)
        receipts.expire(now: now, window: limits.keyWindow)
        if let slot = roomIndex[room] { changeKeys(in: slot) { $0.producers.expireKeys(now: now, limits) } }
        return !isFull(for: user)
    }

    /// Whether the operation may have the receipt that it needs. Only backends schedule messages.
    mutating func admitsReceipt(of operation: RoomOperation) -> Bool {
        guard case .schedule(let room, let message, _) = operation else { return true }
        return message.idempotencyKey.isEmpty || admitsKeys(of: .backend, in: room)
    }

    /// Remembers that a publish with this stamp and key was appended at `offset`.
    mutating func remember(
        producer: ProducerStamp?,
        key: ArraySlice<UInt8>,
        of user: UserKey,
        offset: UInt64,
        time: Timestamp,
        in slot: Int
    ) {
        let (limits, seed) = (limits, hashSeed)
        changeKeys(in: slot) { room in
            if let producer { room.producers.record(producer, of: user, offset: offset, now: time) }
            guard !key.isEmpty else { return }
            room.producers.record(.init(user: user, bytes: key, time: time, answer: offset), hashSeed: seed)
            room.producers.expireKeys(now: time, limits)
        }
    }

    /// Whatever adds or removes idempotency keys goes through here.
    mutating func changeKeys(in slot: Int, _ change: (inout Room) -> Void) {
        let before = rooms[slot].producers.usage
        change(&rooms[slot])
        idempotencyUsage.replace(before, with: rooms[slot].producers.usage)
    }
}
