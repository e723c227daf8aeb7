// One sample of a client: its handshake, its subscription, a round of its scenario, or its close.
// It uses the WebSocket client of Java 11, so JMeter needs no plugin.
import groovy.json.JsonOutput
import groovy.json.JsonSlurperClassic
import java.net.http.HttpClient
import java.net.http.HttpRequest
import java.net.http.HttpResponse
import java.net.http.WebSocket
import java.nio.ByteBuffer
import java.util.concurrent.CompletionStage
import java.util.concurrent.Future
import java.util.concurrent.LinkedBlockingQueue
import java.util.concurrent.TimeUnit

class Client implements WebSocket.Listener {
    static final HttpClient http = HttpClient.newBuilder().version(HttpClient.Version.HTTP_1_1).build()

    String url, room, padding, epoch
    long timeoutMs, departure
    WebSocket socket
    private final LinkedBlockingQueue<String> lines = new LinkedBlockingQueue<>()
    private String frame = ''
    private long lastId, offset, sent, received, pongs, scheduled, reminders, replies

    CompletionStage onText(WebSocket from, CharSequence text, boolean isLast) {
        frame += text
        if (isLast) {
            lines.addAll(frame.tokenize('\n'))
            frame = ''
        }
        from.request(1)
        null
    }

    CompletionStage onPong(WebSocket from, ByteBuffer payload) {
        lines.add('{"pong":true}')
        from.request(1)
        null
    }

    CompletionStage onClose(WebSocket from, int code, String reason) {
        lines.add(JsonOutput.toJson([error: "closed with code $code"]))
        null
    }

    void onError(WebSocket from, Throwable cause) { lines.add(JsonOutput.toJson([error: "closed by $cause"])) }

    void open(String token) {
        def builder = http.newWebSocketBuilder()
        if (token) builder.header('Authorization', "Bearer $token")
        socket = finish(builder.buildAsync(URI.create(url.replaceFirst('http', 'ws') + '/connection/websocket'), this))
        send(connect: [:])
    }

    void subscribe() {
        send(subscribe: [channel: room] + (epoch ? [recover: true, epoch: epoch, offset: offset] : [:]))
        awaitMessages()
    }

    void unsubscribe() {
        send(unsubscribe: [channel: room])
        awaitReplies()
    }

    void ping() {
        long before = pongs
        finish(socket.sendPing(ByteBuffer.allocate(0)))
        await('a pong') { pongs > before }
    }

    void publish(int count) {
        count.times { send(publish: [channel: room, data: [number: ++sent, padding: padding]]) }
        awaitReplies()
    }

    /** The reminder falls due during the next round. */
    void scheduleReminder(String key) {
        def data = [reminder: ++scheduled, due: System.currentTimeMillis() + 1000]
        def request = HttpRequest.newBuilder(URI.create("$url/api/publish"))
        request.POST(HttpRequest.BodyPublishers.ofString(JsonOutput.toJson(channel: room, data: data, delay_ms: 1000)))
        if (key) request.header('X-API-Key', key)
        String answer = finish(http.sendAsync(request.build(), HttpResponse.BodyHandlers.ofString())).body()
        require(answer.contains('"schedule_id"'), "not scheduled: $answer")
    }

    void awaitMessages() {
        await('messages') { replies == lastId && received == sent && reminders >= scheduled - 1 }
    }

    void close() {
        await('the last reminder') { reminders == scheduled }
        finish(socket.sendClose(1000, ''))
    }

    private void awaitReplies() { await('replies') { replies == lastId } }

    private void await(String what, Closure<Boolean> isDone) {
        long deadline = System.currentTimeMillis() + timeoutMs
        while (!isDone()) {
            String line = lines.poll(deadline - System.currentTimeMillis(), TimeUnit.MILLISECONDS)
            require(line != null, "timed out waiting for $what")
            receive(new JsonSlurperClassic().parseText(line))
        }
    }

    private void receive(Map reply) {
        require(!reply.error, "$reply.error")
        if (reply.isEmpty()) finish(socket.sendText('{}', true))
        if (reply.pong) pongs++
        if (reply.id) replies++
        if (reply.subscribe != null) {
            require(reply.subscribe.epoch as boolean, 'the room is not stored: change ROOM_PREFIX')
            require(!epoch || reply.subscribe.recovered, 'the position was not recovered')
            epoch = reply.subscribe.epoch
            reply.subscribe.publications.each { deliver(it) }
        }
        if (reply.push?.channel == room && reply.push.pub) deliver(reply.push.pub)
    }

    private void deliver(Map publication) {
        require(publication.offset == ++offset, "got offset $publication.offset instead of $offset")
        def data = publication.data
        require(data.due ? data.reminder == ++reminders : data.number == ++received, "out of order: $data")
        require(!data.due || System.currentTimeMillis() >= data.due - 100, 'a reminder came early')
    }

    private void send(Map command) { finish(socket.sendText(JsonOutput.toJson([id: ++lastId] + command), true)) }

    private finish(Future future) { future.get(timeoutMs, TimeUnit.MILLISECONDS) }

    private static void require(boolean holds, String problem) { if (!holds) throw new IOException(problem) }
}

String setting(String name, fallback) { props.getProperty(name, fallback as String) }

/** Waits without adding to the sample's time. */
void rest(double seconds) {
    SampleResult.samplePause()
    Thread.sleep((long) (seconds * 1000))
    SampleResult.sampleResume()
}

Client arrive() {
    String shape = setting('SHAPE', 'plateau')
    double rank = ctx.threadNum / setting('CLIENTS', 100).toDouble()
    double duration = setting('DURATION', shape == 'soak' ? 3600 : 60).toDouble()
    def stays = [
        'ramp-up': [0.9 * rank, 1], plateau: [0.1 * rank, 1], 'ramp-down': [0, 1 - 0.9 * rank],
        spike: rank < 0.1 ? [0, 1] : [0.4, 0.6], soak: [0.02 * rank, 1],
    ]
    if (!stays[shape]) throw new IllegalArgumentException("SHAPE must be one of ${stays.keySet()}")
    def urls = setting('URLS', 'http://127.0.0.1:8000').tokenize(',')
    def client = new Client(
        url: urls[ctx.threadNum % urls.size()],
        room: setting('ROOM_PREFIX', 'load-') + UUID.randomUUID(),
        padding: 'x' * setting('SIZE', 128).toInteger(),
        timeoutMs: setting('TIMEOUT_MS', 10000).toLong(),
        departure: System.currentTimeMillis() + (long) (stays[shape][1] * duration * 1000))
    Thread.sleep((long) (stays[shape][0] * duration * 1000))
    client
}

void playRound(Client client, String scenario) {
    int burst = setting('RATE', 10).toInteger()
    SampleResult.sampleLabel = scenario
    rest(1)
    if (scenario == 'connections') {
        client.ping()
    } else if (scenario == 'flood') {
        client.scheduleReminder(setting('API_KEY', ''))
        client.publish(burst)
        client.awaitMessages()
    } else if (scenario == 'resubscribe') {
        client.unsubscribe()
        client.publish(burst)
        client.subscribe()
    } else {
        throw new IllegalArgumentException('SCENARIO must be connections, flood or resubscribe')
    }
}

Client client = vars.getObject('client')
try {
    if (Label == 'warm-up') {
        // Compiling this script and loading its classes takes seconds, which must not count as handshake time.
        client = arrive()
        client.open(setting('TOKEN', ''))
        client.close()
    } else if (!client) {
        SampleResult.sampleLabel = 'handshake'
        SampleResult.samplePause()
        vars.putObject('client', client = arrive())
        SampleResult.sampleResume()
        client.open(setting('TOKEN', ''))
    } else if (!client.epoch) {
        SampleResult.sampleLabel = 'subscribe'
        client.subscribe()
    } else if (System.currentTimeMillis() < client.departure) {
        playRound(client, setting('SCENARIO', 'connections'))
    } else {
        SampleResult.sampleLabel = 'close'
        SampleResult.stopThread = true
        client.close()
    }
} catch (Exception problem) {
    SampleResult.successful = false
    SampleResult.responseMessage = problem.toString()
    client?.socket?.abort()
}
null
