/// A way in which applications publish to stored rooms, one room after the other.
struct RoomLoad: Equatable {
    var name: String = ""
    var connections: Int = 1
    /// On each connection.
    var inFlight: Int = 256
    var rooms: Int = 64
    var size: Int = 128
    /// JetStream has no HTTP API, and gets the same load over its own protocol.
    var usesHTTP: Bool = false
    /// Publishes per second. Nil for as many as the servers take.
    var rate: Double?
    /// Subscribers of each room. They use WebSockets, at another server than the publishers.
    var roomSize: Int = 0

    static let pipelined: RoomLoad = RoomLoad(name: "pipelined")
    static let lone: RoomLoad = RoomLoad(name: "lone", inFlight: 1)

    /// The light loads come first, because the heavy ones leave work in the background.
    static let compared: [RoomLoad] = [
        RoomLoad(name: "notifications", rooms: 2000, size: 300, rate: 2000, roomSize: 1),
        RoomLoad(name: "chat", rooms: 100, size: 300, rate: 500, roomSize: 20),
        pipelined,
        RoomLoad(name: "one room", rooms: 1),
        RoomLoad(name: "a room per user", rooms: 20_000),
        RoomLoad(name: "1 KB", size: 1024),
        RoomLoad(name: "16 KB", inFlight: 64, size: 16_384),
        RoomLoad(name: "50 backends", connections: 50, inFlight: 1, rooms: 1000, size: 300),
        RoomLoad(name: "50 backends over HTTP", connections: 50, inFlight: 1, rooms: 1000, size: 300, usesHTTP: true),
        lone,
    ]

    /// What a node stores in each of the three clusters of docs/operations/capacity.md.
    static let paced: [RoomLoad] = [200, 2000, 7500].map { RoomLoad(name: format($0), rate: $0) }
}
