import Gateway
import Logging

extension RefusalLog {
    convenience init(_ logger: Logger) {
        self.init { refusal, text, unwritten in
            var metadata: Logger.Metadata = [:]
            if unwritten > 0 { metadata["unwritten"] = "\(unwritten)" }
            guard let refusal else { return logger.notice("\(text)", metadata: metadata) }
            metadata["reason"] = "\(refusal)"
            logger.notice("a client was turned away: \(text)", metadata: metadata)
        }
    }
}
