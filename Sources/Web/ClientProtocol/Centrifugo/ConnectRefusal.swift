/// Why a client may not connect, or its call has failed, in the words of somebody who knows it, such as a backend.
package struct ConnectRefusal: Error, Equatable, Sendable {
    package enum Answer: Equatable, Sendable {
        /// Answers the command. SDKs try again later if the error is temporary, and give up otherwise.
        case error(ClientError)
        /// Ends the connection.
        case disconnect(Disconnect)
    }

    package let answer: Answer
    /// For the operator only, as it may name addresses.
    package let cause: String

    package init(_ answer: Answer, because cause: String) {
        self.answer = answer
        self.cause = cause
    }
}
