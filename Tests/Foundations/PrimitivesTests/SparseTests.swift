import Primitives
import Testing

@Suite struct SparseTests {
    private struct Holder: Equatable {
        @Sparse var bytes: ArraySlice<UInt8>
    }

    @Test("a value takes one pointer, and has storage only while it is not blank")
    func storage() {
        var holder = Holder()
        #expect(MemoryLayout<Holder>.size == MemoryLayout<Int>.size)
        holder.bytes.removeAll()
        #expect(holder.$bytes == nil)
        holder.bytes.append(1)
        #expect(holder.$bytes == [1])
        holder.bytes.removeLast()
        #expect(holder.$bytes == nil)
        holder.bytes = [2]
        holder.bytes = []
        #expect(holder == Holder())
    }

    @Test("changing a copy leaves the original alone")
    func copies() {
        var original = Holder()
        original.bytes = [1]
        var copy = original
        copy.bytes.append(2)
        #expect(original.bytes == [1] && copy.bytes == [1, 2] && original != copy)
    }
}
