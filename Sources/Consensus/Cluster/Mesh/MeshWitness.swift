import Primitives

/// Lets nodes remember something about each other, and repeat it before a later link carries any message. The mesh
/// only moves the bytes, which it calls marks, and only between two nodes that both have a witness.
///
/// Called on the mesh's loop.
package protocol MeshWitness: AnyObject {
    /// A node has told its mark (`Mesh.tell`).
    func hear(_ mark: [UInt8], from node: NodeID)
    /// The last mark of a node, or no bytes.
    func mark(of node: NodeID) -> [UInt8]
    /// The peer `name` knows this mark of this node. Returns why the link must not come up, or nil.
    func objection(toOwn mark: [UInt8], knownBy name: String) -> String?
}

/// A mark on an established link: a frame like those of peer messages, with a tag that none of them has.
enum MarkFrame {
    /// The bit of `Hello.features` with which a node says that it understands marks.
    static let feature: UInt64 = 1 << 9
    static let tag: UInt8 = 0
    /// Maximum bytes of a mark.
    static let limit = 64

    static func encode(_ mark: [UInt8], into writer: inout ByteWriter) {
        precondition(mark.count <= limit, "a mark above its limit")
        writer.write(UInt32(mark.count + 1))
        writer.write(tag)
        writer.writeRaw(mark)
    }
}
