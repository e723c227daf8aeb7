import NIOCore
import Testing

@testable import EventLoops

@Suite struct AddressTests {
    @Test("a peer's address is written as usual")
    func text() {
        #expect(SocketAddress.text(ofVersion4: 0x0009_0A63) == "0.9.10.99")
        #expect(SocketAddress.text(ofVersion4: 0x6469_D2FF) == "100.105.210.255")
    }
}
