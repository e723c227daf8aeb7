import Glibc
import Primitives
import Sessions

/// What the response of a webhook's receiver means for the events that were sent.
package enum WebhookResponse {
    /// A mistaken `Retry-After` must not stop a webhook for days.
    private static let longestWaitSeconds = 3600.0
    private static let months = ["jan", "feb", "mar", "apr", "may", "jun", "jul", "aug", "sep", "oct", "nov", "dec"]

    /// Returns nil if the events were accepted.
    package static func failure(
        status: Int,
        permanent: [Int],
        at now: Timestamp,
        header: (String) -> String?
    ) -> ForwardFailure? {
        guard !(200..<300).contains(status) else { return nil }
        let wait = header("retry-after").flatMap { retryAfter($0, date: header("date"), at: now) }
        let kind: ForwardFailure.Kind =
            switch status {
            case _ where permanent.contains(status): .permanent
            case 400, 413, 422: .rejected
            case 429, 503: .busy
            case _ where wait != nil: .busy
            case 504: .timeout
            default: .other
            }
        let request = wait.map { ", and asks for a pause of \($0.milliseconds) ms" } ?? ""
        return ForwardFailure("the receiver has answered \(status)\(request)", kind: kind, retryAfter: wait ?? .zero)
    }

    /// Reads seconds or a date. A date is compared with the response's own, because the receiver's clock may be off.
    private static func retryAfter(_ text: String, date: String?, at now: Timestamp) -> Interval? {
        let sent = date.flatMap(seconds(ofDate:)) ?? Double(now) / 1000
        guard let wait = Double(text) ?? seconds(ofDate: text).map({ $0 - sent }), wait.isFinite else { return nil }
        return .milliseconds(UInt64(min(max(wait, 0), longestWaitSeconds) * 1000))
    }

    /// Seconds since 1970. In all three formats of RFC 9110, 5.6.7, the day comes before the year.
    private static func seconds(ofDate text: String) -> Double? {
        let words = text.lowercased().split { " ,-".contains($0) }.map(String.init)
        let numbers = words.compactMap { UInt16($0) }.map { Int32($0) }
        let clock = (words.first { $0.contains(":") } ?? "").split(separator: ":").compactMap { UInt8($0) }
        guard let month = months.firstIndex(where: words.contains), numbers.count >= 2, clock.count == 3 else {
            return nil
        }
        var time = tm()
        (time.tm_mday, time.tm_mon) = (numbers[0], Int32(month))
        time.tm_year = numbers[1] < 100 ? numbers[1] + 100 : numbers[1] - 1900
        (time.tm_hour, time.tm_min, time.tm_sec) = (Int32(clock[0]), Int32(clock[1]), Int32(clock[2]))
        return Double(timegm(&time))
    }
}
