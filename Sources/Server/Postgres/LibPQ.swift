import Glibc
import PostgresOutbox

/// The functions of libpq-fe.h that are used. The library is loaded on first use, so that a node without a PostgreSQL
/// outbox does not need it.
struct LibPQ: Sendable {
    typealias Handle = OpaquePointer
    typealias Text = UnsafePointer<CChar>
    typealias Ignore = @convention(c) (UnsafeMutableRawPointer?, Text?) -> Void

    static let shared = Result { () throws(OutboxFailure) in try LibPQ() }

    let parseOptions: @convention(c) (Text, UnsafeMutableRawPointer?) -> Handle?
    let freeOptions: @convention(c) (Handle) -> Void
    let connect: @convention(c) (UnsafePointer<Text?>, UnsafePointer<Text?>, Int32) -> Handle?
    let finish: @convention(c) (Handle) -> Void
    let status, socket, backendPID, flush, consumeInput, isBusy: @convention(c) (Handle) -> Int32
    let errorMessage, commandStatus: @convention(c) (Handle) -> Text
    let setNonblocking: @convention(c) (Handle, Int32) -> Int32
    let setNoticeProcessor: @convention(c) (Handle, Ignore, UnsafeMutableRawPointer?) -> UnsafeRawPointer?
    let sendQuery: @convention(c) (Handle, Text) -> Int32
    let nextResult: @convention(c) (Handle) -> Handle?
    let nextNotification: @convention(c) (Handle) -> UnsafeMutableRawPointer?
    let resultStatus, rowCount, columnCount: @convention(c) (Handle) -> Int32
    let errorField: @convention(c) (Handle, Int32) -> Text?
    let value: @convention(c) (Handle, Int32, Int32) -> Text?
    let unescape: @convention(c) (Text, UnsafeMutablePointer<Int>) -> UnsafeMutableRawPointer?
    let clear: @convention(c) (Handle) -> Void
    let free: @convention(c) (UnsafeMutableRawPointer) -> Void

    private init() throws(OutboxFailure) {
        func failure() -> OutboxFailure {
            let reason = dlerror().map { String(cString: $0) } ?? "unknown error"
            return OutboxFailure(reason: "cannot load libpq: \(reason). Install it (on Debian: libpq5), and restart")
        }
        guard let library = dlopen("libpq.so.5", RTLD_NOW | RTLD_LOCAL) else { throw failure() }
        func find<Function>(_ name: String) throws(OutboxFailure) -> Function {
            guard let address = dlsym(library, name) else { throw failure() }
            return unsafeBitCast(address, to: Function.self)
        }
        parseOptions = try find("PQconninfoParse")
        freeOptions = try find("PQconninfoFree")
        connect = try find("PQconnectdbParams")
        finish = try find("PQfinish")
        status = try find("PQstatus")
        socket = try find("PQsocket")
        backendPID = try find("PQbackendPID")
        flush = try find("PQflush")
        consumeInput = try find("PQconsumeInput")
        isBusy = try find("PQisBusy")
        errorMessage = try find("PQerrorMessage")
        commandStatus = try find("PQcmdStatus")
        setNonblocking = try find("PQsetnonblocking")
        setNoticeProcessor = try find("PQsetNoticeProcessor")
        sendQuery = try find("PQsendQuery")
        nextResult = try find("PQgetResult")
        nextNotification = try find("PQnotifies")
        resultStatus = try find("PQresultStatus")
        rowCount = try find("PQntuples")
        columnCount = try find("PQnfields")
        errorField = try find("PQresultErrorField")
        value = try find("PQgetvalue")
        unescape = try find("PQunescapeBytea")
        clear = try find("PQclear")
        free = try find("PQfreemem")
    }
}
