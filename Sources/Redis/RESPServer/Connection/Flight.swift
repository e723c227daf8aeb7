import DequeModule

/// Requests of one connection that are in flight together. They may be answered in any order. The answers are taken in
/// the order of the requests.
struct Flight<Request, Answer> {
    private var requests: Deque<(request: Request, bytes: Int)> = []
    /// One per request, nil until it arrives. Stored separately, because checking an answer would otherwise copy the
    /// request too, which costs a tenth of the time of a single SET.
    private var answers: Deque<Answer?> = []
    /// The number of the oldest request. The others follow without a gap.
    private var first: UInt64 = 0
    /// The total size of the requests.
    private(set) var bytes = 0
    /// The number of requests added since the flight was last empty.
    private(set) var taken = 0

    var isEmpty: Bool { requests.isEmpty }
    var count: Int { requests.count }

    /// `number` must be one above that of the request before it.
    mutating func add(_ request: Request, number: UInt64, bytes: Int, answer: Answer? = nil) {
        if isEmpty {
            first = number
            taken = 0
        }
        assert(number == first + UInt64(count), "requests are numbered in their order")
        requests.append((request, bytes))
        answers.append(answer)
        self.bytes += bytes
        taken += 1
    }

    /// Returns a request in flight.
    func request(_ number: UInt64) -> Request? {
        number >= first && number - first < UInt64(count) ? requests[Int(number - first)].request : nil
    }

    /// Stores an answer. Returns false if the request is not in flight.
    mutating func answer(_ number: UInt64, _ answer: Answer) -> Bool {
        guard number >= first, number - first < UInt64(count) else { return false }
        answers[Int(number - first)] = answer
        return true
    }

    /// Removes the oldest request if it has been answered.
    mutating func next() -> (request: Request, answer: Answer, bytes: Int)? {
        guard let answer = answers.first ?? nil else { return nil }
        answers.removeFirst()
        let (request, size) = requests.removeFirst()
        first += 1
        bytes -= size
        return (request, answer, size)
    }
}
