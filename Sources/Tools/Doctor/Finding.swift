import CommandKit
import Glibc
import Primitives

/// The result of one check.
package struct Finding: Encodable, Sendable {
    package enum Status: String, Encodable, CaseIterable, Sendable {
        case ok, warning, failed, unchecked
    }

    package let check: String
    package let subject: String
    package let status: Status
    package let detail: String
    package let fix: String?
}

/// What is being checked. Makes the findings about it.
struct Check {
    private let name: String
    private let subject: String

    init(_ name: String, _ subject: String) { (self.name, self.subject) = (name, subject) }

    /// The fix is dropped if there is nothing to fix.
    func callAsFunction(_ status: Finding.Status, _ detail: String, fix: String? = nil) -> Finding {
        Finding(check: name, subject: subject, status: status, detail: detail, fix: status == .ok ? nil : fix)
    }
}

/// The findings on one node's machine.
package struct DoctorReport: Encodable {
    package let node: String
    package let user: String
    package let findings: [Finding]

    package func count(_ status: Finding.Status) -> Int { findings.count { $0.status == status } }

    /// A table, the fixes that it refers to, and a summary.
    package var lines: [String] {
        var fixes: [String] = []
        var rows = [["CHECK", "SUBJECT", "RESULT", "DETAIL"]]
        for finding in findings {
            if let fix = finding.fix, !fixes.contains(fix) { fixes.append(fix) }
            let reference = fixes.firstIndex { $0 == finding.fix }.map { " [\($0 + 1)]" } ?? ""
            rows.append([finding.check, finding.subject, finding.status.rawValue + reference, finding.detail])
        }
        let counts = Finding.Status.allCases.map { "\($0): \(count($0))" }.joined(separator: ", ")
        var lines = TextTable.format(rows)
        if !fixes.isEmpty { lines += ["", "Fixes:"] + fixes.enumerated().map { "[\($0 + 1)] \($1)" } }
        return lines + ["", "Node \(node), as user \(user). \(counts)"]
    }
}

/// Why a probe has failed.
struct ProbeError: Error, CustomStringConvertible {
    let description: String
    /// An errno value, or 0.
    let code: Int32

    init(_ description: String) { (self.description, code) = (description, 0) }

    init(code: Int32 = errno) {
        // This is how blocking sockets report their timeouts.
        self.code = [EAGAIN, EINPROGRESS].contains(code) ? ETIMEDOUT : code
        description = String(cString: strerror(self.code))
    }
}

extension Interval {
    /// Such as `0.25 ms`.
    var preciseText: String { "\(Double(nanoseconds / 10_000) / 100) ms" }
}
