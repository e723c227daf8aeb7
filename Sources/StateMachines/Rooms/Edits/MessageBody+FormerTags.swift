import Primitives

/// A live change carries the tags that its message had before it, so that an edge can tell whether a filter hides the
/// message. The log never has them. Since feature level 7.
extension MessageBody {
    /// Precedes the length-prefixed tags, in front of the `MessageChange`, which cannot begin with this byte.
    static let formerTagsMark: UInt8 = 0xFF

    /// - Parameter body: that of a change.
    static func adding(formerTags tags: ArraySlice<UInt8>, to body: ArraySlice<UInt8>) -> ArraySlice<UInt8> {
        let start = MessageLayout(of: body).changeStart
        var writer = ByteWriter(capacity: body.count + tags.count + 6)
        writer.writeRaw(body.prefix(start))
        writer.write(formerTagsMark)
        writer.writeBytes(tags)
        writer.writeRaw(body.dropFirst(start))
        return writer.take()[...]
    }
}

extension PartitionState {
    /// The tags of the message that an accepted change is about to alter. Nil if other nodes may not understand them.
    func tags(changedBy command: PublishCommand, in slot: Int) -> ArraySlice<UInt8>? {
        guard format >= PartitionFormat.markers, let offset = MessageLayout(of: command.body).change?.message,
            let body = folds[slot]?[offset]?.body ?? folds.loaded?.body
        else { return nil }
        // A slice would make the change copy the whole message.
        return Array(body[...][MessageLayout(of: body[...]).tags])[...]
    }
}
