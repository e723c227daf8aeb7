import Testing

@testable import AdminClient

@Suite struct HTTPExchangeTests {
    @Test("a chunked response is reassembled wherever it is split, and only once it is complete")
    func chunks() {
        let head = "HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n"
        let reply = Array((head + "5\r\nredis\r\n3;x=1\r\n_up\r\nA\r\n 1\r\nrest 2\r\n0\r\n\r\n").utf8)
        for end in 0..<reply.count {
            #expect(ResponseCollector.parse(Array(reply[..<end]), atEnd: true) == nil, "\(end) bytes")
        }
        #expect(ResponseCollector.parse(reply, atEnd: false)?.text == "redis_up 1\r\nrest 2")
        let endless = Array((head + "7fffffffffffffff\r\n").utf8)
        #expect(ResponseCollector.parse(endless, atEnd: true) == nil)
    }
}
