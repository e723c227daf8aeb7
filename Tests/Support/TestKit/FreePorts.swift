import Foundation
import Locks

/// On a shared machine, `VENCEJO_TEST_PORT` sets where the search begins.
private let lastPort = Lock(
    ProcessInfo.processInfo.environment["VENCEJO_TEST_PORT"].flatMap { Int($0) } ?? Int.random(in: 18_000..<26_000)
)

/// A port below the kernel's ephemeral range that is free for TCP and UDP. Tests that run at once get different ones.
package func freePort() -> Int {
    lastPort.withLock { port in
        for _ in 0..<10_000 {
            port = port == 31_000 ? 18_000 : port + 1
            if [false, true].allSatisfy({ (try? RawSocket(boundTo: port, isDatagram: $0)) != nil }) { return port }
        }
        preconditionFailure("no free port")
    }
}

package func freePorts(_ count: Int) -> [Int] { (0..<count).map { _ in freePort() } }
