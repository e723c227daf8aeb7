import Primitives

extension AdminRequest {
    func encode(into writer: inout ByteWriter) {
        writer.write(UInt8(isPost ? 1 : 0))
        writer.writeString(target)
        writer.writeString(contentType)
        writer.writeBytes(body)
    }
}

extension AdminReply {
    func encode(into writer: inout ByteWriter) {
        writer.writeString(node)
        writer.write(status)
        writer.writeString(contentType)
        writer.writeString(allow)
        writer.writeBytes(body)
    }
}

extension PeerDecoder {
    mutating func adminRequest() throws(DecodeError) -> AdminRequest {
        let isPost = try flag("method")
        let target = try reader.readString(limit: AdminRequest.targetLimit, "target")
        let contentType = try reader.readString(limit: AdminRequest.contentTypeLimit, "content type")
        let body = try reader.readBytes(limit: AdminRequest.bodyLimit, "body")
        return AdminRequest(isPost: isPost, target: target, contentType: contentType, body: body)
    }

    mutating func adminReply() throws(DecodeError) -> AdminReply {
        let node = try reader.readString(limit: 255, "node name")
        let status = try reader.read(UInt16.self)
        let contentType = try reader.readString(limit: 255, "content type")
        let allow = try reader.readString(limit: 255, "methods")
        let body = try reader.readBytes(limit: AdminReply.bodyLimit, "body")
        return AdminReply(node: node, status: status, contentType: contentType, allow: allow, body: body)
    }
}
