import Glibc

/// The process's working directory. It is read once, at first use, so a later `chdir` does not change it.
package enum WorkingDirectory {
    static let path: String = {
        guard let text = getcwd(nil, 0) else { return "." }
        defer { free(text) }
        return String(cString: text)
    }()

    package static func absolute(_ path: String) -> String {
        guard !path.hasPrefix("/") else { return path }
        let relative = path.hasPrefix("./") ? String(path.dropFirst(2)) : path
        return WorkingDirectory.path + "/" + relative
    }
}
