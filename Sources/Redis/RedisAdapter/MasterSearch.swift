import RESP
import RedisBackplane

/// Asks Redis servers directly: it finds the master if there are no Sentinels, and asks a former master about its
/// history. Confined to the shard's loop.
final class MasterSearch {
    typealias Address = RedisAdapterSettings.Address

    private let dialer: RedisDialer

    init(_ dialer: RedisDialer) { self.dialer = dialer }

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
        dialer.dial(.pool, at: address, verifiesRole: true) { [weak self] result in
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
        // The answer may avoid new epochs, but must not delay the failover.
        dialer.query(address, [RESPCommand("INFO", "server"), RESPCommand("INFO", "replication")], isBrief: true) {
            done((try? $0.get()).map { ServerHistory(info: $0.compactMap(\.text).joined()) })
        }
    }
}
