/// An operator's request for one node, which the admin port of another node has received.
package struct AdminRequest: Equatable, Sendable {
    package var isPost: Bool
    /// Path and query, e.g. `/drain?budget=30s`.
    package var target: String
    package var contentType: String
    package var body: [UInt8]

    /// Maximum bytes of `target`. Like the other limits, far more than any request needs.
    package static let targetLimit = 2048
    package static let contentTypeLimit = 255
    /// Maximum body size at the admin port, and between nodes below feature level 3.
    package static let portBodyLimit = 4096
    /// Larger, because nodes forward API calls from backends, which may carry data for clients.
    package static let bodyLimit = 128 << 10

    package init(isPost: Bool, target: String, contentType: String = "", body: [UInt8] = []) {
        self.isPost = isPost
        self.target = target
        self.contentType = contentType
        self.body = body
    }

    /// Whether the request is small enough to be sent to another node.
    package var fits: Bool {
        target.utf8.count <= AdminRequest.targetLimit && contentType.utf8.count <= AdminRequest.contentTypeLimit
            && body.count <= AdminRequest.bodyLimit
    }
}

/// A node's reply to an `AdminRequest`. It contains the node's name, so that operators see which node has answered.
package struct AdminReply: Equatable, Sendable {
    package var node: String
    /// The HTTP status code.
    package var status: UInt16
    package var contentType: String
    /// The methods that the path supports, if the request used another one.
    package var allow: String
    package var body: [UInt8]

    /// The status of a node with 16,384 partitions takes about half of this.
    package static let bodyLimit = 8 << 20

    package init(node: String, status: UInt16, contentType: String, allow: String = "", body: [UInt8]) {
        self.node = node
        self.status = status
        self.contentType = contentType
        self.allow = allow
        self.body = body
    }
}
