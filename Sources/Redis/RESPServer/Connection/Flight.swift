import DequeModule

/// Requests of one connection that are in flight together. They may be answered in any order. The answers are taken in
/// the order of the requests.
struct Flight<Request, Answer> {
    private struct Row {
        let request: Request
        let bytes: Int
        /// Nil until it arrives.
        var answer: Answer?

        /// Mutating, because reading a deque's element in any other way copies it.
        mutating func isAnswered() -> Bool { answer != nil }
    }

    private var rows: Deque<Row> = []
    /// The number of the oldest request. The others follow without a gap.
    private var first: UInt64 = 0
    /// The total size of the requests.
    private(set) var bytes = 0
    private(set) var count = 0
    /// The number of requests added since the flight was last empty.
    private(set) var taken = 0

    var isEmpty: Bool { count == 0 }

    /// `number` must be one above that of the request before it.
    mutating func add(_ request: consuming Request, number: UInt64, bytes: Int, answer: Answer? = nil) {
        if isEmpty {
            first = number
            taken = 0
        }
        assert(number == first + UInt64(count), "requests are numbered in their order")
        rows.append(Row(request: request, bytes: bytes, answer: answer))
        self.bytes += bytes
        count += 1
        taken += 1
    }

    private func row(of number: UInt64) -> Int? {
        number >= first && number - first < UInt64(count) ? Int(number - first) : nil
    }

    /// Returns a request in flight.
    func request(_ number: UInt64) -> Request? { row(of: number).map { rows[$0].request } }

    /// Stores an answer. Returns false if the request is not in flight.
    mutating func answer(_ number: UInt64, _ answer: Answer) -> Bool {
        guard let row = row(of: number) else { return false }
        rows[row].answer = answer
        return true
    }

    /// Removes the oldest request if it has been answered.
    mutating func next() -> (request: Request, answer: Answer, bytes: Int)? {
        guard !isEmpty, rows[0].isAnswered() else { return nil }
        let row = rows.removeFirst()
        first += 1
        count -= 1
        bytes -= row.bytes
        return row.answer.map { (row.request, $0, row.bytes) }
    }
}
