import Admin
import Broker
import Cluster
import ClusterConfiguration
import Foundation
import LogStorage
import Primitives
import TestKit
import Testing

@testable import Node
@testable import NodeData

/// What a node concludes from its peers, its disk and its role.
@Suite(.ownThread) struct NodeStateTests {
    @Test func `only an authenticated peer can turn a node away, and a member refuses another cluster`() async throws {
        let scene = try NodeScene()
        let reason = "they belong to different clusters"
        func bootstrap(_ node: NodeRuntime) -> Bootstrap {
            let search = ClusterSearch(node.setup, node.storage, now: .zero)
            return Bootstrap(search: search, node.storage, name: "n1", gossips: true, node.logger)
        }
        func member(of cluster: UInt64) -> Introduction {
            Introduction(standing: .member, cluster: ClusterID(high: cluster << 16, low: 0))
        }
        try await scene.run { node in
            for isUnauthenticated in [true, false] {
                let founder = bootstrap(node)
                founder.receive(.refused(address: "", reason: reason, isUnauthenticated: isUnauthenticated))
                let isRefused = founder.step(isMoved: false).0 == .refuse(reason)
                #expect(isRefused != isUnauthenticated)
            }
        }
        try await scene.run { node in
            let own = bootstrap(node)
            _ = own.introduce(member(of: 1))
            var peer = Hello(
                protocolVersion: 1,
                cluster: "",
                name: "n1",
                node: node.identity.node,
                incarnation: 1,
                features: member(of: 1).bits,
                nonce: []
            )
            #expect(own.refusal(peer) == nil)
            peer.features = member(of: 2).bits
            #expect(own.refusal(peer) != nil)
        }
    }

    @Test func `a member without log files has lost records, which is never forgotten`() throws {
        let scene = try NodeScene()
        let setup = try scene.setup()
        let path = scene.directory.path
        let settings = LogSettings(setup.configuration)
        let (store, recovery) = try LogStore.open(disk: PosixDisk(), directory: path, settings: settings, seed: 1)
        let answers: [Bool] = try [false, true, false].map {
            try NodeStorage.hasLostRecords(recovery, store, hasRunBefore: $0, setup.logger)
        }
        try store.close()
        withExtendedLifetime(scene) { #expect(answers == [false, true, true]) }
    }

    @Test func `a node that was interrupted while it erased its directory starts as a new one`() async throws {
        let scene = try NodeScene()
        var identities: [NodeIdentity] = []
        for start in 0..<3 {
            try await scene.run { node in
                identities.append(node.identity)
                if start == 0 { node.writer.writeMeta(NodeStorage.unused, [1]) { _ in } }
            }
        }
        #expect(identities[0] != identities[1])
        #expect(identities[1] == identities[2])
    }

    @Test func `renewing a seal neither mends a broken one nor recreates a missing one`() throws {
        let directory = try TemporaryDirectory()
        let seal = DirectorySeal(directory.path)
        func exists() -> Bool { FileManager.default.fileExists(atPath: directory.path + "/SEAL") }
        seal.renew()
        #expect(!exists())
        seal.reset()
        // A file system without birth times keeps no seal.
        guard exists() else { return }
        try directory.write("", to: "SEAL")
        seal.renew()
        let wasBroken = try seal.isBroken
        seal.reset()
        let isBroken = try seal.isBroken
        #expect([wasBroken, isBroken, exists()] == [true, false, true])
    }

    @Test func `a standby without a copy is not ready, is no primary, and reports its lag`() async throws {
        let scene = try NodeScene()
        var file = try scene.configuration("cluster = { mode = 'standalone', partitions = 1 }")
        file.region.initialRole = .standby
        try await scene.serve(scene.setup(with: file)) { report in
            let region = NodeRegion(report.node)
            let isBehind = try await eventually {
                guard let progress = await region.inspect()?.report.progress else { return false }
                return progress.copying > 0 && progress.writable == 0 && progress.lagMilliseconds > 0
            }
            let readiness = await region.readiness()
            let primary = await region.primaryHealth()
            #expect([isBehind, readiness.isHealthy, primary.isHealthy] == [true, false, false])
        }
    }
}
