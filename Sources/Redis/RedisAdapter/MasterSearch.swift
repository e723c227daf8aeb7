import EventLoops
import Primitives
import RESP
import RedisBackplane

/// Asks Redis servers directly: it finds the master if there are no Sentinels, and asks a former master about its
/// history. Confined to the shard's loop.
final class MasterSearch {
    typealias Address = RedisAdapterSettings.Address
    typealias Ready = (Result<RedisConnection, RedisError>) -> Void

    /// Connects to an address. With `verifiesRole`, only a master is accepted.
    private let dial: (Address, _ verifiesRole: Bool, @escaping Ready) -> Void
    /// The timeout for a former master's answer. The answer may avoid new epochs, but must not delay the failover.
    private static let timeout = Interval.milliseconds(500)
    private var queries: [(connection: RedisConnection, until: Instant)] = []

    init(dial: @escaping (Address, _ verifiesRole: Bool, @escaping Ready) -> Void) { self.dial = dial }

    /// Finds the first address whose server is a master.
    func find(among addresses: ArraySlice<Address>, _ done: @escaping (Result<Address, RedisError>) -> Void) {
        find(among: addresses, reasons: [], done)
    }

    private func find(
        among addresses: ArraySlice<Address>,
        reasons: [String],
        _ done: @escaping (Result<Address, RedisError>) -> Void
    ) {
        guard let address = addresses.first else {
            return done(.failure(.connect("none of its servers is a master: " + reasons.joined(separator: "; "))))
        }
        dial(address, true) { [weak self] result in
            switch result {
            case .success(let connection):
                connection.close(.closed("asked"))
                done(.success(address))
            case .failure(let error):
                self?.find(among: addresses.dropFirst(), reasons: reasons + ["\(error)"], done)
            }
        }
    }

    /// Asks a server about its history. The result is nil if it does not answer in time.
    func ask(_ address: Address, _ done: @escaping (ServerHistory?) -> Void) {
        dial(address, false) { [weak self] result in
            guard let self, case .success(let connection) = result else { return done(nil) }
            queries.append((connection, MonotonicClock.now() + MasterSearch.timeout))
            connection.onClosed = { [weak self] _ in
                self?.queries.removeAll { $0.connection === connection }
                done(nil)
            }
            var info = ""
            for section: RESPArgument in ["server", "replication"] {
                connection.send(RESPCommand("INFO", section)) { [weak self, unowned connection] reply in
                    info += reply.text ?? ""
                    guard section == "replication" else { return }
                    self?.queries.removeAll { $0.connection === connection }
                    connection.onClosed = nil
                    connection.close(.closed("asked"))
                    done(ServerHistory(info: info))
                }
            }
        }
    }

    func tick(_ now: Instant) {
        for question in queries where question.until <= now { question.connection.close(.timeout) }
    }

    func stop() { for question in queries { question.connection.close(.closed("this node is stopping")) } }
}
