/// A compiled script. It never changes, so it may be kept, and run by any number of threads at a time.
// Nothing in it changes after `init`.
package final class LuaScript: @unchecked Sendable {
    private let heap: Heap
    let main: Prototype
    /// The approximate memory use in bytes.
    package let byteEstimate: Int

    /// Compiles a script. `name` precedes the line number in messages, as in `user_script:1:`.
    package init(_ source: [UInt8], name: String = "user_script") throws(LuaSyntaxError) {
        let heap = Heap(for: .environment)
        do throws(LuaSyntaxError) {
            main = try Parser.parse(source, chunk: name, heap: heap)
        } catch {
            heap.destroy()
            throw error
        }
        heap.freeze()
        self.heap = heap
        byteEstimate = heap.body.pointee.bytes + source.count * 16 + 1024
    }

    deinit { heap.destroy() }
}
