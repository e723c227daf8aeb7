import Glibc
import NIOCore
import Testing

@testable import EventLoops

@Suite struct AddressTests {
    @Test("a peer's address is written as usual")
    func text() {
        #expect(SocketAddress.text(ofVersion4: 0x0009_0A63) == "0.9.10.99")
        #expect(SocketAddress.text(ofVersion4: 0x6469_D2FF) == "100.105.210.255")
    }

    @Test("a connected socket tells its peer's host in both address families", arguments: ["127.0.0.1", "::1"])
    func peer(host: String) throws {
        let address = try SocketAddress(ipAddress: host, port: 9)
        // Connecting a datagram socket sends nothing.
        let descriptor = socket(Int32(address.protocol.rawValue), Int32(SOCK_DGRAM.rawValue), 0)
        defer { close(descriptor) }
        // Some containers have no IPv6.
        let isConnected = address.withSockAddr { connect(descriptor, $0, socklen_t($1)) } == 0
        #expect(isConnected || host == "::1")
        #expect(SocketAddress.host(ofPeer: descriptor) == (isConnected ? host : nil))
    }
}
