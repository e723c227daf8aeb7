extension ServerCall {
    /// Returns the call with new tags for each message that it publishes.
    package func replacingTags(_ tags: (PublishRequest) -> ArraySlice<UInt8>) -> ServerCall {
        switch self {
        case .publish(var request):
            request.tags = tags(request)
            return .publish(request)
        case .broadcast(var requests):
            // The rooms share one copy.
            let shared = requests.first.map(tags) ?? []
            for index in requests.indices { requests[index].tags = shared }
            return .broadcast(requests)
        case .table(let call):
            guard case .change(var request, let mode) = call.action else { return self }
            request.tags = tags(request)
            return .table(TableCall(method: call.method, channel: call.channel, action: .change(request, mode)))
        case .batch(let calls, let isParallel):
            return .batch(calls.map { $0.replacingTags(tags) }, isParallel: isParallel)
        case .pipeline(let calls): return .pipeline(calls.map { $0.replacingTags(tags) })
        default: return self
        }
    }
}
