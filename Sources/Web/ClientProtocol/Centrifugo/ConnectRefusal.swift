/// A backend's refusal of a client's connection attempt or RPC.
package struct ConnectRefusal: Error, Equatable, Sendable {
    package enum Answer: Equatable, Sendable {
        /// Answers the command. SDKs try again later if the error is temporary, and give up otherwise.
        case error(ClientError)
        /// Closes the connection.
        case disconnect(Disconnect)
    }

    package let answer: Answer
    /// For the operator only, because it may reveal internal addresses.
    package let cause: String

    package init(_ answer: Answer, because cause: String) {
        self.answer = answer
        self.cause = cause
    }
}
