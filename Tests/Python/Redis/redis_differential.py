"""Sends the same random commands to a node and to Redis 8 or Valkey 9, and compares replies and keyspace events.

Usage: redis_differential.py PORT SERVER_PROGRAM [ROUNDS]. Deletes all keys of the node.
"""

import random
import re
import subprocess
import sys
import tempfile

import redis

from ..harness.processes import running
from ..harness.waiting import until

# For each subject, the commands that both servers get, those for Redis, and those for Valkey. <a|b> is a choice.
SUBJECTS = [
    (
        """SET $k $v <|NX|XX|IFEQ $v|IFEQ $v> <|GET> <|KEEPTTL|$t>; GET $k; PEXPIRETIME $k; GETEX $k <|PERSIST|$t>
        MSETEX 2 $k $v $k $v <|NX|XX> <|KEEPTTL>; DEL $k; INCRBY $k $n; BITOP <AND|OR|XOR> $k $k $k; RPUSH k3 a""",
        """SET $k $v <IFNE $v|IFDEQ $digest|IFDNE $digest>; DELEX $k <|IFEQ $v|IFNE $v|IFDEQ $digest|IF x>
        DIGEST $k; SET long $long; DIGEST long; BITOP <DIFF|DIFF1|ANDOR|ONE> $k $k <|$k|$k $k>
        INCREX n <|BYINT $n> <|LBOUND $n> <|UBOUND $n> <|SATURATE> <|PERSIST|$t|$t ENX>; PEXPIRETIME n; INCREX $k
        INCREX f BYFLOAT <0.5|-1.25|3> <|LBOUND $n> <|UBOUND $n> <|SATURATE>""",
        "DELIFEQ $k $v; MSETEX <0|1|1|2> $k $v <|$t|$t|GET|EX 0>; BITCOUNT $k $n",
    ),
    (
        """HSETEX $k <|FNX|FXX> <|KEEPTTL|$t> FIELDS 2 $f $v $f $v; HGETEX $k <|PERSIST|$t> FIELDS 2 $f $f
        HGETDEL $k FIELDS 2 $f $f; HPEXPIRETIME $k FIELDS 3 a b c; HMGET $k a b c; HSET <$k|plain> $f $v; HLEN $k
        HSCAN plain 0 <|NOVALUES> <|MATCH a>; HEXPIREAT $k 400000000<1|2> <|NX|XX|GT|LT> FIELDS 1 $f; DEL $k""",
        "HSETEX $k FIELDS 1 $f $v $t; HGETEX $k FIELDS 1 $f PERSIST; HEXPIREAT $k 4000000001 FIELDS 1 $f NX",
        """HSETEX $k <NX|XX> <|EX 0> FIELDS <1|1|2> $f $v; HGETEX $k <PXAT 1|EX -1|KEEPTTL> FIELDS 1 $f
        HEXPIREAT $k 4000000001 <NX|XX> <GT|LT> FIELDS 1 $f; <HPERSIST|HGETDEL> $k FIELDS <0|1|x> a""",
    ),
    (
        """ZADD $k $n $f; ZADD big $big m; ZSCORE big m; ZRANGE $k 0 -1 WITHSCORES; ZSCAN $k 0; ZRANK $k $f WITHSCORE
        EVAL return(redis.call('echo',$big)) 0; EVAL return(redis.call('bzpopmin','$k',0)) 0; SSCAN $k 0 NOVALUES
        EVAL return(redis.call('blpop','l',0)) 0; RPUSH l $v; SADD s $f; SREM s $f; OBJECT ENCODING s""",
        "<ZUNION|ZINTER> 2 $k $k <|WEIGHTS 2 3> AGGREGATE <COUNT|SUM> WITHSCORES",
        "ZSCAN $k 0 NOSCORES; EVAL return(server.pcall(<'zcard','$k'|'get'|'nosuch'|'get',{}>)) 0",
    ),
    (
        """XADD s $next a $v; XADD s $next a $v; XADD s $next a $v; XGROUP CREATE s $g 0 MKSTREAM; XRANGE s - +
        XREADGROUP GROUP $g c COUNT 3 STREAMS s >; XACK s $g $id $id; XPENDING s $g; XDEL s $id; XSETID s $id
        XTRIM s <MAXLEN 9|MINID $id|MAXLEN ~ 4>; EVAL return(redis.call('xread','block',0,'streams','s','$id')) 0""",
        """XADD s $policy MAXLEN <|~> 8 $next a b; XTRIM s <MAXLEN 5|MINID $id|MAXLEN ~ 1 LIMIT 4> $policy
        XDELEX s $policy IDS <2|2|3> $id $id; XACKDEL s $g $policy IDS 2 $id $id; XREAD STREAMS s +
        XREADGROUP GROUP $g c COUNT 2 CLAIM 9999999 STREAMS s >""",
        "XREAD STREAMS s t 0; XREADGROUP GROUP $g c STREAMS s t >",
    ),
]
VARIABLES = {
    "k": "<k1|k2|k3>",
    "v": "<7|hello|x>",
    "n": "<-3|-1|0|2|5>",
    "f": "<a|b|c>",
    "g": "<g1|g2>",
    "t": "<EXAT 4000000001|PXAT 4000000002000>",
    "digest": "<9555e8555c62dcfd|9555E8555C62DCFD|0000000000000000|0>",
    "big": "<|-><1e17|1798326357736999936|4611686018427387904|9223372036854775807|5e18|1e30>",
    "policy": "<|KEEPREF|DELREF|ACKED|ACKED>",
}


def commands(templates, rng):
    newest = 0

    def value(match):
        nonlocal newest
        newest += match[1] == "next"
        if match[1] == "long":
            return "".join(rng.choices("abcdef", k=int(2 ** rng.uniform(0, 12))))
        return str({"next": newest, "id": max(1, newest - rng.randrange(8)), **VARIABLES}[match[1]])

    for template in rng.choices(re.split("[;\n]", templates), k=250):
        line, choices = re.sub(r"\$(\w+)", value, template), 1
        while choices:
            line, choices = re.subn("<([^<>]*)>", lambda match: rng.choice(match[1].split("|")), line)
        yield line


class Server:
    def __init__(self, connect):
        self.client, self.subscriber = connect(), connect()
        self.subscriber.send_command("PSUBSCRIBE", "__keyspace@0__:*")
        self.subscriber.read_response()
        self.run(["CONFIG SET notify-keyspace-events KAn stream-node-max-entries 3 set-max-listpack-entries 2"])

    def run(self, lines):
        """Returns the replies, followed by the events of each key."""
        lines = [*lines, "SET end 1", "FLUSHALL"]
        self.client.send_packed_command(self.client.pack_commands([line.split() for line in lines]))
        results, events = [], []
        for line in lines:
            try:
                results.append((line, self.client.read_response()))
            except redis.ResponseError as error:
                results.append((line, str(error).split(" script:")[0]))
        while (event := self.subscriber.read_response()[2:]) != [b"__keyspace@0__:end", b"set"]:
            events.append(event)
        return [*results, *sorted(events, key=lambda event: event[0]), "end"]


def compare(ours, theirs, is_valkey, rounds):
    for seed in range(rounds):
        for common, for_redis, for_valkey in SUBJECTS:
            lines = list(commands(f"{common};{for_valkey if is_valkey else for_redis}", random.Random(seed)))
            for mine, reference in zip(ours.run(lines), theirs.run(lines), strict=True):
                if mine != reference:
                    yield f"seed {seed}: {mine} instead of {reference}"
                    break


def main(port, program, rounds="8"):
    with tempfile.TemporaryDirectory() as home:
        options = ["--port", "0", "--unixsocket", f"{home}/socket", "--save", ""]
        with running([program, *options], cwd=home, stdout=subprocess.DEVNULL) as process:
            settings = {"protocol": 2, "socket_timeout": 60}

            def connect():
                assert process.poll() is None, f"{program} has exited"
                return Server(lambda: redis.UnixDomainSocketConnection(f"{home}/socket", **settings))

            theirs = until(connect, program, seconds=120, ignoring=[redis.ConnectionError])
            ours = Server(lambda: redis.Connection("127.0.0.1", int(port), **settings))
            differences = list(compare(ours, theirs, program.endswith("valkey-server"), int(rounds)))
    print("\n".join(differences) or "good")
    return bool(differences)


if __name__ == "__main__":
    sys.exit(main(*sys.argv[1:]))
