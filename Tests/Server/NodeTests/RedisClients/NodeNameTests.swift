import Primitives
import Testing

@testable import Node

@Suite struct NodeNameTests {
    @Test("a node's Redis Cluster name is the same in every release, so that nodes agree during an upgrade")
    func stable() {
        #expect(NodeRESPServer.name(of: NodeID(rawValue: 1)) == "00000000000000015692161d100b05e5dbd23897")
        #expect(
            NodeRESPServer.name(of: NodeID(rawValue: 0xf123_4567_89ab_cdef))
                == "f123456789abcdefa11721c1ec80909ea9e1aa68"
        )
    }
}
