import Access
import ClientProtocol
import Hubs
import Primitives
import Rooms

/// The command `rpc`. SDKs cannot send our extensions of the protocol, but an RPC can carry any data, so the node
/// serves some methods itself. All others go to a backend.
struct ProcedureCalls: CommandHandler {
    let session: CentrifugoSession

    func call(_ id: UInt32, _ method: ArraySlice<UInt8>, _ data: ArraySlice<UInt8>) {
        if method.elementsEqual(BuiltInCall.ping.utf8) { return confirm(id) }
        do throws(BodyRefusal) {
            guard let call = try BuiltInCall(method, data, limits: edge.protocolLimits) else {
                return forward(id, method, data)
            }
            session.gate.inOrder(RoomName(call.channel)) { serve(id, call) }
        } catch {
            reply(id, error.error)
        }
    }

    private func serve(_ id: UInt32, _ call: BuiltInCall) {
        let room = RoomName(call.channel)
        do throws(ClientError) {
            switch call.action {
            case .publish(let request):
                guard request.schedule == nil else {
                    throw ClientError(code: 108, message: "only the HTTP API schedules messages")
                }
                return session.publishes.publish(id, request, reply: .call)
            case .change(let request, let mode):
                return session.publishes.publish(
                    id,
                    request,
                    mode: mode,
                    reply: .tableCall(UnmetCondition(of: request, mode))
                )
            case .history(let request): return session.queries.history(id, request)
            case .unread(let request): return session.queries.unread(id, request)
            case .markRead(let request): return MarkerCalls(session: session).mark(id, request)
            case .describeMember(let data): try describeMember(of: room, by: data)
            case .acknowledge(let position): try session.consumers.acknowledge(room, position)
            case .refuse(let position, let reason): try session.consumers.refuse(room, position, because: reason)
            }
            confirm(id)
        } catch {
            reply(id, error)
        }
    }

    /// Some SDKs cannot read a result without data.
    private func confirm(_ id: UInt32) { send(Array("{}".utf8), to: id) }

    private func describeMember(of room: RoomName, by data: ArraySlice<UInt8>) throws(ClientError) {
        let limit = Int(edge.namespaces[edge.namespaces.row(of: room)].presence.dataBytes)
        guard limit > 0 else { throw ClientError(code: 108, message: "the room's namespace needs presence_data") }
        guard data.count <= limit else { throw RequestError.messageTooLarge(limit: limit).clientError }
        let pass: RoomPass
        do { pass = try session.gate.admit(.describeMember, in: room) } catch { throw error.error }
        guard edge.rooms.describe(session.id, pass, by: data) else {
            throw ClientError(code: 103, message: "subscribe to the room first")
        }
        edge.noteBrokerCall()
    }

    private func forward(_ id: UInt32, _ method: ArraySlice<UInt8>, _ data: ArraySlice<UInt8>) {
        guard let backend = edge.backends.procedure(method) else {
            return reply(id, ClientError(code: 108, message: "not available: the server has no gateway.rpc_url"))
        }
        let caller = session.gate.caller(withHeaders: edge.configuration.forwardsHeadersToRPC)
        session.asked()
        edge.backends.call(backend, as: .rpc, HookRequest(caller: caller, method: method, data: data)) { answer in
            guard !session.hasEnded else { return }
            switch answer {
            case .success(let result): send(result.data ?? [], to: id)
            case .failure(let refusal):
                switch refusal.answer {
                case .disconnect(let disconnect): session.close(disconnect)
                case .error(let error): reply(id, error)
                }
            }
            session.answered()
        }
    }

    private func send(_ data: [UInt8], to id: UInt32) {
        let limit = edge.queueBytes / 2
        guard data.count <= limit else {
            return reply(
                id,
                ClientError(code: 100, message: "the backend's answer is too large: keep it to \(limit) bytes")
            )
        }
        session.sendRequested(expecting: data.count + 32) {
            ReplyEncoder.appendRPC(id: id, data: session.encoded(data), as: format, to: &$0)
        }
    }
}
