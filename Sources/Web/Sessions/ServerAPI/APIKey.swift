import HTTP

/// The API key that a request presents.
struct APIKey {
    let value: ArraySlice<UInt8>
    /// It came in `Authorization`, where only programs written for Centrifugo send it.
    let isCentrifugo: Bool

    @inline(__always) init?(_ head: borrowing HTTPRequestHead) {
        if let own = head.fields.first("x-api-key"), !own.isEmpty {
            value = own
            isCentrifugo = false
        } else if let given = head.credentials("apikey") {
            value = given
            isCentrifugo = true
        } else {
            return nil
        }
    }
}
