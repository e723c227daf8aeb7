/*
 * Read leases, in a group that may go quiet.
 *
 * Property: when a leader answers a read under its lease, no other leader has been elected.
 *
 * Three voters. The leader of term 1 starts up to three rounds, and the other two campaign in terms 2 and 3. Rounds,
 * their replies and vote requests may be late, lost, repeated or reordered. A vote is counted at once, or lost. Any
 * node may pause, and the followers may restart. Time passes in steps: a lease lasts two and a promise three, and a
 * follower's clock may gain one step on the leader's. Raft's ticks come at any time, except to a quiet replica.
 *
 * A run ends when the leader steps down, restarts or votes, because each of these drops its lease. That is also why it
 * counts itself in a round without a promise.
 *
 * Left out: logs, pre-votes and the vote lease, which only prevent elections; membership changes; and reads that wait
 * for their round. A leadership transfer is an election like any other here.
 *
 *   lease, renewal, beginRound, confirm, read   ReadLease, LeaderReads, KeyReads.runInline
 *   isBound, promise, withheld, answerVote      LeasePromise, Voter
 *   become, advance, decide, answerRound        RaftNode
 *   isQuiet                                     Quiescence
 *
 * Mistake STALE_CLOCK: LeaderReads.useLease takes the time of the last `advance` instead of its argument.
 * Mistake NO_PROMISE_AT_START: RaftNode.init does not renew the promise that a restart has erased.
 */

#define TERMS 3
#define ROUNDS 3
#define LEASE 2
#define PROMISE 3
#define GIVEN 255 /* A promise that starts at the next reading of the clock. */
#define me _pid   /* The leader is 0. */
#define peer (3 - me)
#define witness(condition, text) if :: condition -> printf(text) :: else fi

byte round, replied;       /* The newest round that the leader has sent, and the newest that a follower has answered. */
byte renewal, renewalLeft; /* The round that will extend the lease, and the time that this lease would have left. */
byte lease;                /* The time that is left of the lease. */
bool wasHeld;              /* Whether it was held at the leader's last `advance`. */

byte term[3] = 1;
bool isQuiet[3], isCandidate[3], hasVoted[3] = true;
bool hasQuorum[3];         /* The other follower has granted this candidate its vote. */
bool withheld[3];          /* The reply to the other follower waits for the promise. */
bool isBound[3];           /* The promise holds until `advance` finds that it has expired. */
byte promise[3];           /* The time that is left of it. */

bool isReplaced;           /* For the property: a later election has been won. */

inline beginRound() {
    round++; isQuiet[0] = false; wasHeld = lease > 0;
    if :: renewalLeft == 0 -> renewal = round; renewalLeft = LEASE :: else fi
}

inline confirm() {
    witness(lease > 0 && renewalLeft > lease, "a lease is renewed while it is held");
    lease = renewalLeft; renewal = 0; renewalLeft = 0; isQuiet[0] = false
}

#ifdef STALE_CLOCK
#define holdsLease wasHeld
#else
#define holdsLease (lease > 0)
#endif

inline read() {
    if
    :: holdsLease ->
        assert(!isReplaced);
        witness(isQuiet[0] && isQuiet[1] && isQuiet[2], "a quiet group serves a read under its lease");
        witness(hasQuorum[1], "a read is served while a candidate with a quorum waits for its own promise");
        witness(withheld[1], "a read is served while a vote is withheld")
    :: else -> witness(isQuiet[0] && isReplaced, "a quiet leader that has been replaced refuses a read")
    fi
}

active proctype leader() {
    do
    :: atomic { round < ROUNDS -> beginRound() }
    :: atomic { renewal != 0 && renewal <= replied -> confirm() }
    :: atomic { read() }
    :: wasHeld = lease > 0 /* RaftNode.advance */
    :: isQuiet[0] = !isQuiet[0]
    od
}

inline become(candidate, newTerm) {
    if :: newTerm > term[me] -> hasVoted[me] = false; withheld[me] = false :: else fi;
    isCandidate[me] = candidate; term[me] = newTerm; hasQuorum[me] = false; isQuiet[me] = false
}

inline givePromise() { isBound[me] = true; promise[me] = GIVEN }

inline answerRound() {
    isQuiet[me] = false; givePromise();
    if :: replied < round -> replied++ :: replied < round -> replied = round :: true /* An older round. */ fi
}

inline decide(n) {
    if :: hasQuorum[n] && !isBound[n] -> isReplaced = true :: else fi
}

inline sendVote() {
    if :: isCandidate[peer] && term[peer] == term[me] -> hasQuorum[peer] = true; decide(peer) :: true /* Lost. */ fi
}

inline answerVote() {
    become(false, term[peer]); hasVoted[me] = true;
    if :: isBound[me] -> withheld[me] = true :: else -> sendVote() fi
}

inline advance() {
    if
    :: promise[me] == GIVEN -> promise[me] = PROMISE
    :: promise[me] <= 1 -> /* With one step left, this clock has run fast. */
        isBound[me] = false; promise[me] = 0;
        if :: withheld[me] -> withheld[me] = false; sendVote() :: else -> decide(me) fi
    :: else
    fi
}

inline restart() {
    withheld[me] = false; become(false, term[me]);
#ifdef NO_PROMISE_AT_START
    isBound[me] = false; promise[me] = 0
#else
    givePromise()
#endif
}

#define isVoteAvailable (term[peer] > term[me] || term[peer] == term[me] && !hasVoted[me])

active [2] proctype follower() {
    do
    :: atomic { term[me] == 1 && round > 0 -> answerRound() }
    :: atomic { isCandidate[peer] && isVoteAvailable -> answerVote() }
    :: atomic { isBound[me] -> advance() }
    :: atomic { restart() }
    :: atomic { term[me] == 1 && isQuiet[0] -> isQuiet[me] = true }
    :: isQuiet[me] = false
    :: atomic { !isQuiet[me] && term[me] < TERMS -> become(true, term[me] + 1); hasVoted[me] = true }
    od
}

#define countDown(time) time = (time == 0 || time == GIVEN -> time : time - 1)

active proctype clock() {
    do :: d_step { countDown(lease); countDown(renewalLeft); countDown(promise[1]); countDown(promise[2]) } od
}
