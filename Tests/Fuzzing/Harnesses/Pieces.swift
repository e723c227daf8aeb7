import Primitives

/// An input, cut as a network or a disk may deliver it.
struct Pieces {
    let all: [[UInt8]]

    init(whole input: [UInt8]) { all = [input] }

    /// The cuts depend only on the length, so that a finding can be repeated and survives most mutations.
    init(splitting input: [UInt8]) {
        var random = Xoshiro256(seed: UInt64(input.count))
        let longest = UInt64(4 + input.count / 32)
        var (rest, pieces) = (input[...], [[UInt8]]())
        while !rest.isEmpty {
            let piece = rest.prefix(1 + Int(random.below(longest)))
            pieces.append(Array(piece))
            rest = rest.dropFirst(piece.count)
        }
        all = pieces
    }

    /// Checks that `read` finds the same items in the whole input as in its pieces, and returns them. Throws if `read`
    /// does, or finds nothing.
    @discardableResult
    static func compare<Item: Equatable>(
        _ input: [UInt8],
        read: (Pieces, inout [Item]) throws -> Void
    ) throws -> [Item] {
        var (whole, split) = ([Item](), [Item]())
        let acceptsWhole = (try? read(Pieces(whole: input), &whole)) != nil
        let acceptsSplit = (try? read(Pieces(splitting: input), &split)) != nil
        // With fewer bytes at a time, a parser may notice an error later, or still be waiting at the end.
        precondition(split.starts(with: whole), "the items do not depend on how the input is split")
        guard acceptsWhole else { throw Refusal() }
        precondition(acceptsSplit && split.count == whole.count, "a valid input is the same when it is split")
        guard !whole.isEmpty else { throw Refusal() }
        return whole
    }

    /// Calls `receive` as a connection calls a `ByteStreamHandler`: with all bytes that it has not consumed, once there
    /// are as many as it needs.
    func deliver(to receive: (UnsafeMutableRawBufferPointer) throws -> (consumed: Int, needed: Int)) rethrows {
        var (pending, needed) = ([UInt8](), 1)
        for piece in all {
            pending += piece
            while pending.count >= needed {
                let step = try pending.withUnsafeMutableBytes(receive)
                pending = Array(pending[step.consumed...])
                needed = step.needed
                if step.consumed == 0 { break }
            }
        }
    }
}
