import Primitives
import Testing

@testable import ClientProtocol

@Suite("Bodies of POST /api/publish")
struct PublishBodyTests {
    private func refusal(_ body: [UInt8]) -> BodyRefusal? {
        do throws(BodyRefusal) {
            _ = try ServerAPI.decodePublish(body[...])
            return nil
        } catch {
            return error
        }
    }

    @Test(
        "an unknown, missing or invalid field is named, with a suggestion",
        arguments: [
            (#"{"chanel":"a","data":1}"#, #"unknown field "chanel": did you mean channel?"#),
            (#"{"channel":"a","data":1,"idempotencyKey":"k"}"#, "did you mean idempotency_key?"),
            (#"{"channel":"a","data":1,"ttl":5}"#, "did you mean ttl_ms?"),
            (#"{"room":"a","data":1}"#, "did you mean channel?"),
            (#"{"channel":"a","data":1,"colour":5}"#, #"unknown field "colour": there are channel, data, "#),
            (
                #"{"channel":"a","data":1,"producer":{"id":"p","epoch":1,"sequence":1}}"#,
                #"producer: unknown field "sequence""#
            ),
            (#"{"data":1}"#, "channel is missing"),
            (#"{"channel":"a"}"#, "data is missing"),
            (#"{"channel":"a","data":1,"b64data":"aGk="}"#, "data and b64data are both set"),
            (
                #"{"channel":"a","data":1,"ttl_ms":"5s"}"#,
                #"ttl_ms must be a whole number of milliseconds, such as 5000, not "5s""#
            ),
            (#"{"channel":"a","data":1,"ttl_ms":-1}"#, "not -1"),
            (#"{"channel":7,"data":1}"#, "channel must be the name of a room"),
            (#"{"channel":"a\n","data":1}"#, "without control characters"),
            (#"{"channel":"a","data":1,"tags":{"a":1}}"#, "tags must be an object whose values are strings"),
            (#"{"channel":"a","b64data":"a"}"#, "b64data must be a base64 string"),
            (#"{"channel":"a","data":1,"idempotency_key":5}"#, "idempotency_key must be a string"),
        ]
    )
    func fields(body: String, expected: String) throws {
        let found = try #require(refusal(ascii(body)), "\(body)")
        #expect(found.message.contains(expected), "\(found.message)")
        #expect(found.isJSON && found.error.code == 107)
    }

    @Test(
        "invalid JSON is reported with its position and the reason",
        arguments: [
            (
                "{\"channel\":\"a\",\n \"data\":1,}",
                "line 2, column 11: unexpected \"}\": there is a comma with nothing after it"
            ),
            (#"{"channel":"é","data":1 "tags":{}}"#, "line 1, column 25: unexpected quotation mark"),
            (
                #"{'channel':'a'}"#,
                "line 1, column 2: unexpected \"'\": strings and names need straight double quotes"
            ),
            (#"{“channel”:"a"}"#, "straight double quotes"),
            (#"{"channel":"a","data":True}"#, "line 1, column 23: unexpected \"T\": strings need double quotes"),
            (#"{"channel":"a","data":1"#, "ends too early"),
            ("{\"channel\":\"a\",\"data\":\"x\ny\"}", "a line break or tab inside a string"),
            (#"{"channel":"a","data":1,"data":2}"#, "this field occurs twice"),
            (#"{"channel":"a","data":1}{}"#, "line 1, column 25: the JSON has ended"),
            ("", "the body is empty"), (" \n", "the body is empty"), ("[]", "the body must be a JSON object such as"),
            ("channel=a&data=1", "the body must be a JSON object such as"), ("null", "must be a JSON object"),
        ]
    )
    func syntax(body: String, expected: String) throws {
        let found = try #require(refusal(ascii(body)), "\(body)")
        #expect(found.message.contains(expected), "\(found.message)")
        #expect(!found.isJSON)
    }

    @Test("a byte order mark is skipped, and other encodings are named")
    func encodings() throws {
        let body = ascii(#"{"channel":"a","data":"é"}"#)
        let marked = try ServerAPI.decodePublish(([0xEF, 0xBB, 0xBF] + body)[...])
        #expect(string(marked.channel) == "a" && string(marked.data) == "\"é\"")
        let little: [UInt8] = body.flatMap { [$0, 0] as [UInt8] }
        let big: [UInt8] = body.flatMap { [0, $0] as [UInt8] }
        for wide in [little, big, [0xFF, 0xFE] + little, [0xFE, 0xFF] + big] {
            #expect(refusal(wide)?.message.contains("UTF-16") == true)
        }
        let latin = ascii(#"{"channel":"a","data":"caf"#) + [0xE9] + ascii(#""}"#)
        #expect(refusal(latin)?.message.contains("column 27: this is not UTF-8") == true, "\(refusal(latin)!)")
    }

    @Test("quirks of Centrifugo's libraries are accepted: false flags, delta, and empty data next to b64data")
    func libraries() throws {
        let quiet =
            #""skip_history":false,"tags":null,"idempotency_key":"","delta":true,"version":0,"version_epoch":"""#
        let publish = try ServerAPI.decodePublish(slice(#"{"channel":"a","data":null,"b64data":"aGk=",\#(quiet)}"#))
        #expect(string(publish.data) == "hi" && publish.isBinary && publish.unsupported.isEmpty)
        let json = try ServerAPI.decodePublish(slice(#"{"b64data":"","data":null,"channel":"a"}"#))
        #expect(string(json.data) == "null" && !json.isBinary)
        let versioned = try ServerAPI.decodePublish(slice(#"{"channel":"a","data":1,"version":3,"delta":"fossil"}"#))
        #expect(versioned.unsupported == ["delta"] && versioned.extras.version == 3)
    }

    @Test("the reason of a refused request is found in its body")
    func errorMessages() {
        var body: [UInt8] = []
        ServerAPI.appendError(ClientError(code: 503, message: "the node is \"full\""), to: &body)
        #expect(ServerAPI.errorMessage(in: body[...]) == "the node is \"full\"")
        for other in ["", "<html>", #"{"error":"x"}"#, "[]"] {
            #expect(ServerAPI.errorMessage(in: slice(other)) == nil)
        }
    }
}
