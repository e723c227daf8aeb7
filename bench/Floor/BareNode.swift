import Glibc

/// A node of a `BareCrowd`. It relays each record to its owner, which has it delivered once two nodes have synced it.
struct BareNode {
    static let count = 3
    /// About the size of a frame with a message of 128 bytes. It starts with the number of its record.
    static let emptyFrame = [Int](repeating: 0, count: 26)

    private let number: Int
    private let subscribers: [Int32]
    private let deliveriesPerRecord: Int
    /// One for each node, with the log in place of this one, and then the publisher's.
    private var links: [BareLink]
    private var syncs: [Int: Int] = [:]
    private var committed: [Int] = []
    private var nextSubscriber = 0

    /// - Parameter peers: the sockets to the other nodes, in their order.
    init(number: Int, peers: [Int32], log: Int32, publisher: Int32, subscribers: [Int32], deliveriesPerRecord: Int) {
        self.number = number
        self.subscribers = subscribers
        self.deliveriesPerRecord = deliveriesPerRecord
        links = (peers + [publisher]).map(BareLink.init)
        links.insert(BareLink(log), at: number)
    }

    /// The log's thread. One write and one sync cover everything that has arrived.
    static func writeLog(_ file: BareFile, for socket: Int32) throws {
        var node = BareLink(socket)
        while let batch = node.receive() {
            try file.write(record: batch[0].record)
            try file.sync()
            for message in batch { node.add(.synced, message.record) }
            node.flush()
        }
    }

    /// The event loop. Returns when a link is closed.
    consuming func serve() {
        var watched = links.map { pollfd(fd: $0.socket, events: Int16(POLLIN), revents: 0) }
        while poll(&watched, nfds_t(watched.count), -1) > 0 {
            for index in links.indices where watched[index].revents != 0 {
                guard let messages = links[index].receive() else { return }
                for message in messages { handle(message) }
            }
            for index in links.indices { links[index].flush() }
            fanOut()
        }
    }

    private mutating func handle(_ message: BareLink.Message) {
        let (record, owner) = (message.record, message.record / Self.count % Self.count)
        switch message.step {
        case .publish where owner != number, .synced where owner != number: links[owner].add(message.step, record)
        case .publish: for node in 0..<Self.count { links[node].add(.append, record) }
        case .append: links[number].add(.append, record)
        case .synced:
            syncs[record, default: 0] += 1
            guard syncs[record] == 2 else { return }
            for node in 0..<Self.count where node != number { links[node].add(.deliver, record) }
            committed.append(record)
        case .deliver: committed.append(record)
        }
    }

    private mutating func fanOut() {
        var frame = Self.emptyFrame
        for record in committed {
            frame[0] = record
            for _ in 0..<deliveriesPerRecord {
                nextSubscriber = (nextSubscriber + 1) % subscribers.count
                let socket = subscribers[nextSubscriber]
                _ = frame.withUnsafeBytes { send(socket, $0.baseAddress, $0.count, Int32(MSG_NOSIGNAL)) }
            }
        }
        committed.removeAll(keepingCapacity: true)
    }
}
