import Access
import ClientProtocol
import Rooms

/// What the gate has decided for one reader of many rooms.
struct RoomPasses {
    let rooms: [RoomName]
    /// By room: its namespace, or nil if she has no pass.
    private(set) var namespaces: [Int32?] = []
    /// These have only a few rooms.
    private(set) var filters: [Int: TagFilter] = [:]
    private(set) var errors: [Int: ClientError] = [:]

    /// Most rooms are open to a reader by her own permissions, and are neither audited nor filtered. These need no
    /// request of their own.
    ///
    /// - Parameters:
    ///   - reader: nil if every room needs `admit`.
    ///   - isSuitable: whether a namespace's rooms can serve the request.
    ///   - admit: takes any other room through the gate. Nil refuses it silently.
    init(
        _ rooms: [RoomName],
        in index: NamespaceIndex,
        for reader: Identity?,
        where isSuitable: (NamespaceRules) -> Bool,
        otherwise admit: (RoomName) throws(RoomRefusal) -> RoomPass?
    ) {
        self.rooms = rooms
        namespaces = Array(repeating: nil, count: rooms.count)
        if let reader, !reader.hasFilters {
            var (last, rules, isPlain): (Int32, NamespaceRules, Bool) = (-1, index[0], false)
            for row in rooms.indices {
                let namespace = index.row(of: rooms[row])
                if namespace != last {
                    (last, rules) = (namespace, index[namespace])
                    isPlain = !rules.isAudited && isSuitable(rules)
                }
                if isPlain, index.decide(.read, in: rooms[row], under: rules, by: reader) == nil {
                    namespaces[row] = last
                }
            }
        }
        for row in rooms.indices where namespaces[row] == nil {
            do throws(RoomRefusal) {
                guard let pass = try admit(rooms[row]) else { continue }
                precondition(pass.mayRead)
                (namespaces[row], filters[row]) = (index.row(of: pass.room), pass.filter)
            } catch {
                errors[row] = error.error
            }
        }
    }

    var admitted: [RoomName] {
        namespaces.contains(nil) ? rooms.indices.compactMap { namespaces[$0] == nil ? nil : rooms[$0] } : rooms
    }
}
