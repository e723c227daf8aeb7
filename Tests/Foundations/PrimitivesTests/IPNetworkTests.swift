import Primitives
import Testing

@Suite struct IPNetworkTests {
    @Test("the spellings of an address are equal, and invalid addresses are refused")
    func addresses() throws {
        let spellings = [
            ["192.0.2.1", "::ffff:192.0.2.1", "::FFFF:c000:201", "0:0:0:0:0:ffff:192.0.2.1"],
            ["2001:db8::1", "2001:0db8:0:0:0:0:0:1", "2001:DB8:0::0:1", "2001:db8::1%eth0"],
            ["::", "0::0", "0:0:0:0:0:0:0:0"], ["1::", "1:0:0:0:0:0:0:0"],
        ]
        for (row, texts) in spellings.enumerated() {
            let address = try #require(IPAddress(texts[0]))
            #expect(address.isVersion4 == (row == 0))
            for text in texts { #expect(IPAddress(text) == address, "\(text)") }
            for other in spellings where other != texts { #expect(IPAddress(other[0]) != address) }
        }
        for text in [
            "", "host", "1.2.3", "1.2.3.4.5", "1.2.3.256", "1.2.3.+4", "01.2.3.4", "1.2.3.4:80", "[::1]", ":", ":::",
            "1:2",
            "1::2::3", "1:2:3:4:5:6:7:8:9", "::1:2:3:4:5:6:7:8", "12345::", "::+1", "1:2:3:4:5:6:7:1.2.3.4", "::1.2.3",
        ] {
            #expect(IPAddress(text) == nil, "\(text)")
        }
    }

    @Test("a network contains the addresses that begin with its prefix")
    func networks() throws {
        for (network, inside, outside) in [
            ("10.0.0.0/8", "10.255.0.1", "11.0.0.0"), ("10.1.2.3/32", "10.1.2.3", "10.1.2.2"),
            ("10.1.2.3", "10.1.2.3", "10.1.2.2"), ("0.0.0.0/0", "255.1.2.3", "2001:db8::1"),
            ("2001:db8::/32", "2001:db8:ffff::1", "2001:db9::"), ("fe80::/64", "fe80::1", "fe80:0:0:1::1"),
            ("fe80::/65", "fe80::1", "fe80::8000:0:0:0"), ("::/0", "10.0.0.1", ""),
        ] {
            let block = try #require(IPNetwork(network))
            #expect(block.contains(try #require(IPAddress(inside))), "\(network)")
            if let other = IPAddress(outside) { #expect(!block.contains(other), "\(network)") }
        }
        for text in ["", "/8", "10.0.0.0/", "10.0.0.0/33", "10.0.0.0/-1", "10.0.0.0/8/8", "::/129", "example.org"] {
            #expect(IPNetwork(text) == nil, "\(text)")
        }
    }
}
