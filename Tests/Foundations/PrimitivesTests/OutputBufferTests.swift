import Primitives
import Testing

@Suite struct OutputBufferTests {
    @Test("a buffer holds what an array holds, and a slice of it never changes", arguments: 1...UInt64(5))
    func likeAnArray(seed: UInt64) {
        var random = Xoshiro256(seed: seed)
        var (buffer, model) = (OutputBuffer(), [UInt8]())
        var kept: (slice: ArraySlice<UInt8>, bytes: [UInt8]) = ([], [])
        for _ in 0..<2000 {
            let bytes = (0..<random.below(90)).map { _ in UInt8(truncatingIfNeeded: random.next()) }
            let place = Int(random.below(UInt64(model.count + 1)))
            switch random.below(10) {
            case 0:
                buffer.truncate(to: place)
                model.removeSubrange(place...)
            case 1:
                let range = place..<min(model.count, place + Int(random.below(50)))
                bytes.withUnsafeBytes { buffer.replace(range, with: $0) }
                model.replaceSubrange(range, with: bytes)
            case 2: #expect(buffer.take() == exchange(&model, with: []))
            case 3:
                buffer.removeAll(keepingUpTo: 200)
                model = []
                #expect(buffer.capacity <= 200)
            case 4: kept = (buffer.slice, model)
            default:
                buffer.append(bytes)
                model += bytes
            }
            #expect(buffer.array == model && Array(kept.slice) == kept.bytes)
        }
    }
}
