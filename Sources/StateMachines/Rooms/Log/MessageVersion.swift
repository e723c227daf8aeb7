import Primitives

/// Centrifugo's `version` and `version_epoch`: a room drops a message whose version is not above its latest one. It has
/// nothing to do with the version of an edited message. Since feature level 7.
package struct MessageVersion: Equatable, Sendable {
    package static let epochBytesMax = 255

    private let number: UInt64
    /// Versions of different epochs are not compared. An empty one is compared with any.
    private let epoch: [UInt8]

    package init(_ number: UInt64, epoch: [UInt8] = []) { (self.number, self.epoch) = (number, epoch) }

    func isOutdated(by latest: MessageVersion?) -> Bool {
        latest.map { (epoch.isEmpty || epoch == $0.epoch) && number <= $0.number } ?? false
    }

    func encode(into writer: inout ByteWriter) {
        writer.writeVarint(number)
        writer.writeBytes(epoch)
    }

    init(from reader: inout ByteReader) throws(DecodeError) {
        number = try reader.readVarint()
        epoch = try reader.readBytes(limit: MessageVersion.epochBytesMax, "version epoch")
    }
}
