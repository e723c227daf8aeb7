import Primitives

/// Requests of one connection that are in flight together. They may be answered in any order. The answers are taken in
/// the order of the requests.
struct Flight<Request, Answer> {
    private var requests = Ring<(request: Request, bytes: Int)>()
    /// One per request, nil until it arrives. Stored separately, so that an answer does not copy its request.
    private var answers = Ring<Answer?>()
    /// The number of the oldest request. The others follow without a gap.
    private(set) var first: UInt64 = 0
    /// The total size of the requests.
    private(set) var bytes = 0
    /// The number of requests added since the flight was last empty.
    private(set) var taken = 0

    var isEmpty: Bool { requests.isEmpty }
    var count: Int { requests.count }
    @inline(__always) var isFirstAnswered: Bool { !isEmpty && answers.read(0) { $0 != nil } }

    /// `number` must be one above that of the request before it.
    @inline(__always)
    mutating func add(_ request: consuming Request, number: UInt64, bytes: Int, answer: consuming Answer? = nil) {
        if isEmpty {
            first = number
            taken = 0
        }
        assert(number == first + UInt64(count), "requests are numbered in their order")
        requests.append((consume request, bytes))
        answers.append(consume answer)
        self.bytes += bytes
        taken += 1
    }

    @inline(__always)
    private func row(of number: UInt64) -> Int? {
        number >= first && number - first < UInt64(count) ? Int(number - first) : nil
    }

    /// Returns a request in flight.
    func request(_ number: UInt64) -> Request? { row(of: number).map { requests[$0].request } }

    /// Stores an answer. Returns false if the request is not in flight.
    @inline(__always)
    mutating func answer(_ number: UInt64, _ answer: Answer) -> Bool {
        guard let row = row(of: number) else { return false }
        answers[row] = answer
        return true
    }

    /// Removes the oldest request if it has been answered.
    @inline(__always)
    mutating func next() -> (request: Request, answer: Answer, bytes: Int)? {
        guard isFirstAnswered, let answer = answers.popFirst() ?? nil, let (request, size) = requests.popFirst() else {
            return nil
        }
        first += 1
        bytes -= size
        return (request, answer, size)
    }
}
