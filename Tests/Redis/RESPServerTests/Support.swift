import LocalRESP
import TestKit

extension RESPClient {
    convenience init(_ server: LocalRESPServer, receiveBuffer: Int32 = 0) throws {
        try self.init(server.port, receiveBuffer: receiveBuffer)
    }
}

/// A value of an INFO reply.
func field(_ info: String, _ name: String) -> String? {
    info.split(whereSeparator: \.isNewline).first { $0.hasPrefix(name + ":") }.map {
        String($0.dropFirst(name.count + 1))
    }
}
