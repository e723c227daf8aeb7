import ClientProtocol
import HTTP

/// Selects the headers of a client, such as its cookies, that are passed on to backends.
package struct ForwardedHeaders: Sendable {
    /// A later header replaces an earlier one of the same name.
    package typealias List = [(name: String, value: String)]

    private let passed: [String]
    private let emulated: [String]

    /// - Parameters:
    ///   - passed: names of headers of the HTTP request.
    ///   - emulated: names in the `headers` of the connect command, which browsers can set.
    package init(passed: [String] = [], emulated: [String] = []) {
        self.passed = passed.map { $0.lowercased() }
        self.emulated = emulated.map { $0.lowercased() }
    }

    /// - Parameter name: in lower case.
    func passes(_ name: String) -> Bool { passed.contains(name) }

    package func select(from head: HTTPRequestHead) -> List {
        let fields = head.fields
        return passed.compactMap { text in
            HTTPFieldName.lend(text) { name in
                guard fields.contains(name) else { return nil }
                guard fields.count(of: name) > 1 else { return (text, fields.text(name) ?? "") }
                // A proxy may have added its own header after the client's.
                return (text, fields.list(name).map { String(decoding: $0, as: UTF8.self) }.joined(separator: ", "))
            }
        }
    }

    /// These belong before the real headers, which take precedence.
    package func select(from command: ConnectRequest) -> List {
        command.headers.compactMap { field in
            let name = String(decoding: field.name, as: UTF8.self).lowercased()
            // Prevents header injection.
            let isLine = field.value.allSatisfy { $0 >= 0x20 && $0 != 0x7F || $0 == UInt8(ascii: "\t") }
            return emulated.contains(name) && isLine ? (name, String(decoding: field.value, as: UTF8.self)) : nil
        }
    }
}
