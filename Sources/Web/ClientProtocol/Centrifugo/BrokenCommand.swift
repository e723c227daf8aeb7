import JSON

/// What can be recovered from a command that is not valid JSON, such as one with Python's `NaN`: its id, so that the
/// caller gets the error, and its end, so that the following commands still run.
struct BrokenCommand {
    let command: ClientCommand
    let length: Int

    /// - Parameter raw: the frame from the command's opening brace on.
    init(_ raw: UnsafeRawBufferPointer, _ error: JSONError) {
        // Starting at the error keeps the work for a frame linear.
        let next = (max(1, error.position)..<raw.count).first { raw[$0] == UInt8(ascii: "{") && raw[$0 - 1] == 0x0A }
        length = next ?? raw.count
        let id = BrokenCommand.id(in: UnsafeRawBufferPointer(rebasing: raw[..<length]))
        command = ClientCommand(id: id ?? 0, refusedBecause: error.text(in: raw))
    }

    /// Finds the outermost object's `id` by following only brackets and quotes.
    private static func id(in raw: UnsafeRawBufferPointer) -> UInt32? {
        var (index, depth, isInString) = (0, 0, false)
        while index < raw.count {
            switch (raw[index], isInString) {
            case (UInt8(ascii: "\\"), true): index += 1
            case (UInt8(ascii: "\""), false) where depth == 1 && raw[index...].starts(with: #""id":"#.utf8):
                var scanner = JSONScanner(raw, from: index + 5)
                guard let value = try? scanner.value() else { return nil }
                return scanner.unsigned(value).flatMap { UInt32(exactly: $0) }
            case (UInt8(ascii: "\""), _): isInString.toggle()
            case (UInt8(ascii: "{"), false), (UInt8(ascii: "["), false): depth += 1
            case (UInt8(ascii: "}"), false), (UInt8(ascii: "]"), false): depth -= 1
            default: break
            }
            index += 1
        }
        return nil
    }
}
