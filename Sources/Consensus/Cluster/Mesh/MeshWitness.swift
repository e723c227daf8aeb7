import Primitives

/// Lets nodes store each other's disk watermarks, and echo them before a later link carries any message, so that a node
/// notices if its disk was rolled back. The mesh treats watermarks as opaque bytes, and exchanges them only if both
/// nodes have a witness.
///
/// Called on the mesh's loop.
package protocol MeshWitness: AnyObject {
    /// A node has announced its watermark (`Mesh.announce`). An empty one says that the node gives up the link, because
    /// its disk lacks what this node remembers of it.
    func hear(_ watermark: [UInt8], from node: NodeID)
    /// The last watermark of a node, or empty if there is none.
    func mark(of node: NodeID) -> [UInt8]
    /// The peer `name` remembers this watermark of this node. Returns why the link must not come up, or nil.
    func objection(toOwn watermark: [UInt8], knownBy name: String) -> String?
}

/// A watermark on an established link. It is framed like a peer message, with a tag that no peer message uses.
enum WatermarkFrame {
    /// Set in `Hello.features` by a node that supports watermarks.
    static let feature: UInt64 = 1 << 9
    static let tag: UInt8 = 0
    /// Maximum bytes of a watermark.
    static let limit = 64

    static func encode(_ watermark: [UInt8], into writer: inout ByteWriter) {
        precondition(watermark.count <= limit, "the watermark is too long")
        writer.write(UInt32(watermark.count + 1))
        writer.write(tag)
        writer.writeRaw(watermark)
    }
}
