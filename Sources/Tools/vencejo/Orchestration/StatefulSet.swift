import Admin
import AdminClient
import ClusterConfiguration
import Primitives

/// Reads a StatefulSet's scale from inside one of its pods, with the pod's service account.
struct StatefulSet {
    private struct ScaleObject: Decodable {
        /// The API omits a count of 0.
        struct Spec: Decodable { var replicas: Int? }
        var spec: Spec
    }

    private static let account = "/var/run/secrets/kubernetes.io/serviceaccount"

    private let name: String
    private let host: String
    private let port: Int

    /// Returns nil outside Kubernetes.
    init?(_ name: String, environment: [String: String]) {
        guard let host = environment["KUBERNETES_SERVICE_HOST"],
            let port = environment["KUBERNETES_SERVICE_PORT"].flatMap({ UInt16($0) })
        else { return nil }
        self.name = name
        self.host = host
        self.port = Int(port)
    }

    func scale() async -> PodStop.Scale {
        // The token is read every time, because the kubelet rotates it.
        func read(_ file: String) throws -> String {
            try ClusterConfiguration.readFile("\(StatefulSet.account)/\(file)").filter { !$0.isWhitespace }
        }
        do {
            let response = try await HTTPExchange.send(
                host: host,
                port: port,
                path: "/apis/apps/v1/namespaces/\(read("namespace"))/statefulsets/\(name)/scale",
                headers: [("Authorization", "Bearer \(read("token"))"), ("Accept", "application/json")],
                timeout: .seconds(10),
                identity: TLSIdentity(trusting: "\(StatefulSet.account)/ca.crt")
            )
            switch response.status {
            case 200: return .replicas(try AdminJSON.decode(ScaleObject.self, from: response.body).spec.replicas ?? 0)
            case 404: return .replicas(0)
            case 401, 403: return .denied("the service account may not get statefulsets/scale of \(name)")
            default: return .unknown("the API server answers with status \(response.status)")
            }
        } catch is DecodingError {
            return .unknown("the API server's answer is not a Scale object")
        } catch {
            return .unknown("cannot ask the API server: \(AdminClient.explain(error))")
        }
    }
}
