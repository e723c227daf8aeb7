import Keys
import Rooms

extension StoredChannels {
    /// Translates the delivery classes of rooms to the names of their channels.
    init(_ namespaces: NamespaceTable, _ names: ChannelNames) {
        func stores(_ room: RoomName) -> Bool { namespaces.deliveryClass(of: room).isLogged }
        let start = names.prefix.isEmpty ? [] : names.start
        // The broadcast room maps to the channel `prefix`, not to the channel with its own name.
        let exceptions = names.prefix.isEmpty ? [] : [names.prefix, start + names.broadcastRoom.bytes]
        var rows = exceptions.map { Row($0, isPrefix: false, isStored: stores(names.room(of: $0))) }
        for policy in namespaces.policies {
            let (prefix, isStored) = (policy.prefix, policy.deliveryClass.isLogged)
            // Every message is matched against the rows, so those that change nothing are left out.
            if !prefix.isEmpty, isStored == stores(RoomName(prefix.dropLast())) { continue }
            let isUnchanged = prefix.isEmpty || RoomName(prefix).isHidden
            rows.append(Row(isUnchanged ? prefix : start + prefix, isPrefix: true, isStored: isStored))
        }
        self.init(rows)
    }
}
