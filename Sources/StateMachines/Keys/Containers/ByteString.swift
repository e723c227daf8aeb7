import Primitives
import RESP

/// A key, a field or an element: borrowed from a command, or an array of its own. Whatever stores it asks for `owned`.
package protocol ByteString: RandomAccessCollection<UInt8> where Index == Int {
    func borrow<R>(_ body: (BorrowedBytes) -> R) -> R
    /// A copy, unless it is an array already.
    var owned: [UInt8] { get }
}

extension [UInt8]: ByteString {
    @inline(__always) package func borrow<R>(_ body: (BorrowedBytes) -> R) -> R { withUnsafeBufferPointer(body) }
    @inline(__always) package var owned: [UInt8] { self }
}

extension BorrowedBytes: ByteString {
    @inline(__always) package func borrow<R>(_ body: (BorrowedBytes) -> R) -> R { body(self) }
    @inline(never) package var owned: [UInt8] { [UInt8](self) }
}

extension ByteString {
    @inline(__always) func equals(_ other: some ByteString) -> Bool {
        borrow { mine in other.borrow { mine.equals($0) } }
    }
}

extension Decimal {
    @inline(__always) static func integer(_ text: some ByteString) -> Int64? { text.borrow { integer($0) } }
}

extension RESPWriter {
    @inline(__always) mutating func bulk(_ content: some ByteString) { content.borrow { bulk($0) } }
}
