import Glibc

/// The process's environment.
package enum ProcessEnvironment {
    /// The names and values of all variables.
    package static var all: [String: String] {
        var variables: [String: String] = [:]
        var cursor = environ
        while let line = cursor.pointee {
            let text = String(cString: line)
            if let sign = text.firstIndex(of: "=") {
                variables[String(text[..<sign])] = String(text[text.index(after: sign)...])
            }
            cursor += 1
        }
        return variables
    }
}
