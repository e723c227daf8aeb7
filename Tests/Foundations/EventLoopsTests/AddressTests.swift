import NIOCore
import Testing

@testable import EventLoops

@Suite struct AddressTests {
    @Test("a peer's address is written as usual", arguments: ["0.9.10.99", "100.105.210.255", "2001:db8::1"])
    func text(host: String) throws { #expect(try SocketAddress(ipAddress: host, port: 443).hostText == host) }
}
