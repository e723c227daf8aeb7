import Primitives
import Rooms
import Testing

@testable import Admin

@Suite struct ConsumerListTests {
    private func progress(_ cursor: String, of user: String, lag: UInt64) -> ConsumerProgress {
        let name: [UInt8] = ConsumerName.make(Array(cursor.utf8), of: Array(user.utf8))
        return ConsumerProgress(name: name, offset: 7, lag: lag, attempts: 2)
    }

    /// The higher a user's number, the more its phone lags. The shared cursor lags least.
    private func list(cursor: String = "", user: String = "") -> ConsumerList {
        var all: [ConsumerProgress] = [progress("billing", of: "", lag: 0)]
        for number in 1...150 { all.append(progress("phone", of: "u\(number)", lag: UInt64(number))) }
        return ConsumerList(all, matching: ConsumerList.Query(room: "r", cursor: cursor, user: user))
    }

    @Test func `the hundred consumers that lag most are listed, and all are counted`() {
        let found = list()
        let users: [String] = found.consumers.map { $0.user }
        #expect(found.total == 151)
        #expect(users.count == 100)
        #expect(users.first == "u150")
        #expect(users.last == "u51")
    }

    @Test func `a filter finds consumers beyond the limit`() {
        let expected = #"{"consumers":[{"attempts":2,"cursor":"phone","lag":1,"offset":7,"user":"u1"}],"total":1}"#
        #expect(list(user: "u1").json() == expected)
        let totals: [Int] = [
            list(cursor: "billing").total, list(cursor: "phone").total, list(cursor: "billing", user: "u1").total,
        ]
        #expect(totals == [1, 150, 0])
    }
}
