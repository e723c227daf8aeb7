import ClusterConfiguration
import HTTP
import HTTPClient
import Logging
import NodeKit

extension ClusterConfiguration {
    package var httpClientOptions: HTTPClient.Options {
        var options = HTTPClient.Options()
        options.connectTimeout = httpClient.connectTimeout
        options.idleTimeout = httpClient.idleTimeout
        options.bodyMax = httpClient.maxResponseSize
        options.caFile = httpClient.caFile
        options.proxies =
            switch httpClient.proxy {
            case OutgoingHTTP.noProxy: ProxyRules()
            case OutgoingHTTP.fromEnvironment:
                ProxyRules(environment: httpClient.proxyVariables.mapValues(\.text), except: httpClient.proxyExceptions)
            default: ProxyRules(httpClient.proxy, source: "http_client.proxy", except: httpClient.proxyExceptions)
            }
        return options
    }

    package func httpClientOptions(connections: Int) -> HTTPClient.Options {
        var options = httpClientOptions
        options.connections = connections
        return options
    }

    /// Loads libcurl if the node will send any requests, and logs which of them go through a proxy.
    package func prepareHTTPClients(_ logger: Logger?) throws(NodeError) {
        var texts = [auth.connectURL, auth.tokenKeys, gateway.rpcURL, openTelemetry.export?.url.text ?? ""]
        texts += gateway.routes.map(\.url)
        texts += sessionHooks.map(\.url)
        texts += allWebhooks.map(\.url)
        let options = httpClientOptions
        var servers: Set<String> = []
        for url in texts.compactMap({ HTTPURL($0) }) where servers.insert(url.origin).inserted {
            var usesTLS = url.isSecure
            switch options.proxies.route(to: url) {
            case .direct: break
            case .proxy(let proxy, let source):
                usesTLS = usesTLS || proxy.isSecure
                logger?.notice("requests to \(url.origin) go through the proxy \(proxy.origin), set by \(source)")
            case .unusable(let source):
                logger?.warning("requests to \(url.origin) ignore \(source), which is not an http:// or https:// URL")
            }
            do throws(HTTPClient.Failure) {
                try CurlLibrary.prepare(options, usesTLS: usesTLS)
            } catch {
                throw .httpClient(error.description)
            }
        }
    }
}
