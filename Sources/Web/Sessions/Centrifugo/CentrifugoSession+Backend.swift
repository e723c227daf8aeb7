import Access
import ClientProtocol
import Hubs
import Primitives
import Rooms

/// An external service that handles the `rpc` commands of clients. Confined to the edge's thread.
package protocol RemoteProcedures: AnyObject {
    /// `done` is called once, with the data for the reply. It may be called synchronously.
    func call(_ call: RemoteCall, _ done: @escaping (Result<[UInt8], ConnectRefusal>) -> Void)
}

/// An `rpc` command and its sender.
package struct RemoteCall {
    package let client: [UInt8]
    /// Empty unless the client is authenticated.
    package let user: [UInt8]
    package let format: ClientFormat
    package let method: ArraySlice<UInt8>
    package let data: ArraySlice<UInt8>
}

/// Interaction with the backend: the subscriptions that it requests for the client, and the client's RPCs.
extension CentrifugoSession {
    /// The request number of a subscription that a backend has requested.
    static let givenNumber: UInt64 = 1 << 33

    /// The broker has answered for such a subscription.
    func joinedForBackend(_ name: RoomName, _ result: Result<Hubs.SubscribeResult, RequestError>) {
        switch result {
        case .success(let success):
            guard let membership = enter(name, success) else { return }
            send {
                PushEncoder.appendSubscribe(
                    channel: name.bytes,
                    recoverable: success.isStored,
                    positioned: success.isStored,
                    epoch: success.isStored ? success.epoch : nil,
                    offset: success.offset,
                    data: encoded(membership.details.data),
                    as: format,
                    to: &$0
                )
            }
            dataWasSent(of: name)
            if let gap = success.gap { send(gap, name.bytes, epoch: success.epoch) }
            deliver(success.publications[...], room: success.room)
            appear(in: name)
        case .failure(let error):
            failed(toJoin: name)
            edge.context.recordRefusal(
                .limit,
                "not in \(name.description): \(error.clientError.message)",
                client: self.name
            )
        }
    }

    func call(_ id: UInt32, _ method: ArraySlice<UInt8>, _ data: ArraySlice<UInt8>) {
        if method.elementsEqual("vencejo.publish".utf8) { return publish(id, body: data) }
        if method.elementsEqual("vencejo.presence".utf8) { return describeMember(id, body: data) }
        let routingKey = method.firstIndex(of: UInt8(ascii: ":")).map { method[..<$0] } ?? []
        guard let procedures = edge.procedures[routingKey] ?? edge.procedures[[]] else {
            return reply(id, ClientError(code: 108, message: "not available: the server has no gateway.rpc_url"))
        }
        let user = identity.isAuthenticated ? identity.user : []
        asked()
        procedures.call(RemoteCall(client: clientID, user: user, format: format, method: method, data: data)) {
            [weak self] answer in
            self?.called(id, answer)
        }
    }

    /// SDKs cannot add our extension fields, such as an idempotency key, to a publish, but an RPC can carry any data.
    private func publish(_ id: UInt32, body: ArraySlice<UInt8>) {
        do throws(BodyRefusal) {
            let request = try ServerAPI.decodePublish(body, limits: edge.protocolLimits)
            guard request.schedule == nil else {
                return reply(id, ClientError(code: 108, message: "only the HTTP API schedules messages"))
            }
            publish(id, request, isCall: true)
        } catch {
            reply(id, error.error)
        }
    }

    private func called(_ id: UInt32, _ answer: Result<[UInt8], ConnectRefusal>) {
        guard !hasEnded else { return }
        edge.readClocks()
        // A reply is never dropped, so it has to fit into the queue.
        let limit = edge.configuration.queueBytes / 2
        switch answer {
        case .success(let data) where data.count > limit:
            reply(id, ClientError(code: 100, message: "the backend's answer is too large: keep it to \(limit) bytes"))
        case .success(let data): send { ReplyEncoder.appendRPC(id: id, data: encoded(data), as: format, to: &$0) }
        case .failure(let refusal):
            switch refusal.answer {
            case .disconnect(let disconnect):
                edge.context.recordRefusal(.backend, refusal.cause, client: name)
                close(disconnect)
            case .error(let error):
                // Other errors are the application's own answers.
                if error.code == ClientError.internalError.code {
                    edge.context.recordRefusal(.backend, refusal.cause, client: name)
                }
                reply(id, error)
            }
        }
        answered()
        edge.finishInput()
    }
}
