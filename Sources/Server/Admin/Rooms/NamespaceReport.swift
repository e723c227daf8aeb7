/// The answer to `/namespace`: the namespace that governs a room, and what kind of room that makes it.
package struct NamespaceReport: AdminReport, Sendable {
    let prefix: String
    let deliveryClass: String
    let isKeyed: Bool
    let isEditable: Bool

    package init(prefix: String, deliveryClass: String, isKeyed: Bool, isEditable: Bool) {
        self.prefix = prefix
        self.deliveryClass = deliveryClass
        self.isKeyed = isKeyed
        self.isEditable = isEditable
    }

    private enum CodingKeys: String, CodingKey {
        case prefix
        case deliveryClass = "class"
        case isKeyed = "keyed"
        case isEditable = "editable"
    }
}
