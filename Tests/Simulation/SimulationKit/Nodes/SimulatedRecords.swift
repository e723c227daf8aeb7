import Access
import ClientProtocol
import PeerProtocol
import Primitives
import Sessions

/// What `NodeRecords` does with revocations. The records outlive the process.
final class SimulatedRecords {
    private(set) var known = ClusterRecords()

    func serve(_ node: SimulatedNode) { share(at: node) }

    func adopt(_ records: ClusterRecords, overrules: Bool, at node: SimulatedNode) {
        guard overrules || records.revision > known.revision else { return }
        known = records
        share(at: node)
        for case let user as TokenUser in node.cluster.simulation.clients { user.recordsChanged(at: node) }
    }

    private func share(at node: SimulatedNode) {
        let revocations = Revocations(known.revocations)
        for edge in node.edges { _ = edge.browsers.use(revocations) }
    }
}

/// Stands in for signed tokens: `ann.17` was issued to ann at the time 17, and `ann` does not say when.
struct SimulatedTokens: TokenVerifier {
    func verify(_ token: ArraySlice<UInt8>, at time: Timestamp) throws(TokenRefusal) -> TokenClaims {
        var claims = TokenClaims()
        claims.user = Array(token.prefix { $0 != UInt8(ascii: ".") })
        claims.issued = Timestamp(String(decoding: token.dropFirst(claims.user.count + 1), as: UTF8.self))
        if claims.user.elementsEqual(SidebarUser.guest.utf8) {
            claims.filter = try? TagFilter.read(ArraySlice(SidebarModel.guestFilter.utf8), as: .json).get()
        }
        return claims
    }
}
