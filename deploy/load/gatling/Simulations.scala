// For Gatling 3.11 or later. This file has not been compiled or run (docs/operations/capacity.md#load-testing-a-deployment).
package vencejo

import java.util.UUID

import scala.concurrent.duration._

import io.gatling.commons.validation._
import io.gatling.core.Predef._
import io.gatling.core.structure.ChainBuilder
import io.gatling.http.Predef._
import io.gatling.http.action.ws.WsInboundMessage

/** Each client keeps one connection and a room of its own, and plays a round about once a second. */
abstract class VencejoSimulation extends Simulation {
  protected def setting(name: String, fallback: Any): String = sys.env.getOrElse(name, fallback.toString)

  private val shape = setting("SHAPE", "plateau")
  private val clients = setting("CLIENTS", 100).toInt
  private val runMillis = setting("DURATION", if (shape == "soak") 3600 else 60).toDouble * 1000
  private val urls = setting("URLS", "http://127.0.0.1:8000").split(",").toList
  protected val burst: Int = setting("RATE", 10).toInt
  protected val padding: String = "x" * setting("SIZE", 128).toInt
  protected val patience: FiniteDuration = setting("TIMEOUT_MS", 10000).toInt.millis
  protected val messageP95: Int = setting("MESSAGE_P95_MS", 500).toInt

  /** When the client with a rank from 0 to 1 arrives and leaves, as fractions of the run. */
  private def stay(rank: Double): (Double, Double) = shape match {
    case "ramp-up"   => (0.9 * rank, 1.0)
    case "plateau"   => (0.1 * rank, 1.0)
    case "ramp-down" => (0.0, 1 - 0.9 * rank)
    case "spike"     => if (rank < 0.1) (0.0, 1.0) else (0.4, 0.6)
    case "soak"      => (0.02 * rank, 1.0)
    case _           => sys.error("SHAPE must be ramp-up, plateau, ramp-down, spike or soak")
  }

  protected def optionalHeader(name: String, variable: String, prefix: String = ""): Map[String, String] =
    sys.env.get(variable).map(value => name -> (prefix + value)).toMap

  /** The numbers of the messages that the current round has published. */
  protected def roundNumbers(session: Session): Seq[String] = {
    val last = session("sent").as[Int]
    (last - burst + 1 to last).map(_.toString)
  }

  protected val nextNumber: ChainBuilder = exec(session => session.set("sent", session("sent").as[Int] + 1))

  protected def play(path: String, start: ChainBuilder, round: ChainBuilder, timed: String, p95: Int): Unit = {
    val plans = Vector.tabulate(clients) { index =>
      val (arrival, departure) = stay(index.toDouble / clients)
      Map[String, Any](
        "room" -> (setting("ROOM_PREFIX", "load-") + UUID.randomUUID()),
        "delay" -> (arrival * runMillis).toLong.millis,
        "stay" -> ((departure - arrival) * runMillis).toLong.millis,
        "sent" -> 0
      )
    }
    val protocol = http
      .baseUrls(urls)
      .wsBaseUrls(urls.map(_.replaceFirst("http", "ws")))
      .wsAutoReplyTextFrame { case "{}" => "{}" }
      .wsUnmatchedInboundMessageBufferSize(4 * burst + 16)
      .disableWarmUp
    val client = scenario(getClass.getSimpleName)
      .feed(plans.iterator)
      .pause("#{delay}")
      .exec(ws("handshake").connect(path).headers(optionalHeader("Authorization", "TOKEN", "Bearer ")))
      .exec(start)
      .exitHereIfFailed
      .during("#{stay}", "round", exitASAP = false)(pace(1.second).exec(round).exitHereIfFailed)
      .exec(ws("close").close)
    setUp(client.inject(atOnceUsers(clients)))
      .protocols(protocol)
      .assertions(
        global.failedRequests.count.is(0L),
        details("close").successfulRequests.count.is(clients.toLong),
        details("handshake").responseTime.percentile(95).lte(setting("HANDSHAKE_P95_MS", 250).toInt),
        details(timed).responseTime.percentile(95).lte(p95)
      )
  }
}

/** Concurrent connections that time their pings. Gatling answers the server's ping frames. */
class Connections extends VencejoSimulation {
  private val ping = exec(
    ws("ping")
      .sendText("""{"type":"ping"}""")
      .await(patience)(ws.checkTextMessage("pong").matching(jsonPath("$.type").is("pong")))
  )

  play("/ws", ping, ping, "pong", setting("PING_P95_MS", 30).toInt)
}

/** Each round floods the room and schedules a reminder. On /ws, a frame holds one message, as Gatling's checks need. */
class Flood extends VencejoSimulation {
  private val join = exec(
    ws("join")
      .sendText("""{"type":"join","room":"#{room}"}""")
      .await(patience)(ws.checkTextMessage("joined").matching(jsonPath("$.type").is("joined")))
  )
  private val schedule = http("schedule")
    .post("/api/publish")
    .headers(optionalHeader("X-API-Key", "API_KEY"))
    .body(StringBody("""{"channel":"#{room}","data":{"reminder":true},"delay_ms":100}"""))
    .check(jsonPath("$.result.schedule_id").exists)
  private val delivery = ws
    .checkTextMessage("delivery")
    .matching(jsonPath("$.content.number").exists)
    .check(jsonPath("$.content.number").ofType[Int].is(session => session("sent").validate[Int]))
  private val publish = ws("publish")
    .sendText(s"""{"room":"#{room}","user":"load","content":{"number":#{sent},"padding":"$padding"}}""")
    .await(patience)(delivery)

  // A client publishes nothing while its reminder is due, because sending may clear the unmatched messages.
  private val countReminders = ws.processUnmatchedMessages { (messages, session) =>
    val texts = messages.collect { case WsInboundMessage.Text(_, text) => text }
    if (texts.count(_.contains("reminder")) == 1) session.success else "not exactly one reminder in time".failure
  }
  private val round = repeat(burst)(nextNumber.exec(publish))
    .exec(schedule)
    .pause((100 + messageP95).millis)
    .exec(countReminders)

  play("/ws", join, round, "delivery", messageP95)
}

/** Each round publishes while unsubscribed, resumes, and expects exactly those messages, in order. */
class Resubscribe extends VencejoSimulation {
  private def reply(name: String) =
    ws.checkTextMessage(name).matching(regex("\"id\":1\\b")).check(substring("\"error\"").notExists)

  private def command(method: String, fields: String) = ws(method).sendText(s"""{"id":1,"$method":{$fields}}""")

  private val channel = "\"channel\":\"#{room}\""
  private val subscribed = reply("subscribed").check(regex("\"epoch\":\"(\\w+)\"").saveAs("epoch"))
  private val resumed = reply("resumed").check(
    substring("\"recovered\":true"),
    regex("\"number\":(\\d+)").findAll.is(session => roundNumbers(session).success)
  )
  private val publish = command("publish", s"""$channel,"data":{"number":#{sent},"padding":"$padding"}""")
  private val resume = command("subscribe", s"""$channel,"recover":true,"epoch":"#{epoch}","offset":#{offset}""")
  private val start = exec(command("connect", "").await(patience)(reply("connected")))
    .exec(command("subscribe", channel).await(patience)(subscribed))
  private val round = exec(command("unsubscribe", channel).await(patience)(reply("unsubscribed")))
    .exec(session => session.set("offset", session("sent").as[Int]))
    .repeat(burst)(nextNumber.exec(publish.await(patience)(reply("published"))))
    .exec(resume.await(patience)(resumed))

  play("/connection/websocket", start, round, "resumed", messageP95)
}
