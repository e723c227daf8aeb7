/*
 * Votes in doubt, after disks have gone back in time.
 *
 * Property: a leader has every entry that a quorum acknowledged in the entry's term, both when it wins and
 * when it commits. Only a leader that knows that it leads in doubt may lack one, and only if no disk has it any more.
 * After such a loss, every leader has an entry in its log that leads to new epochs.
 *
 * Three voters and three terms. A leader writes up to two entries: its first one, and the configuration after which
 * it serves. A log is a set of bits, two per term, so the more complete log is the greater number. Nodes 0 and 1 may
 * each be restored once, which is always detected. That drops any tail, and all later terms and votes. Writes are
 * durable at once. A request may be late, lost or repeated while its sender keeps its role. An acknowledgement arrives
 * at once or never. A vote that is refused or lost only restricts the voter, so it is treated as a lost request.
 *
 * Nothing depends on time: a deposed leader or a candidate may outlast any restore, as a suspended machine does.
 *
 * Left out: pre-votes, damaged logs, snapshots, membership changes, excused voters, skipped terms, truncated entries
 * that a restore brings back, and the timeout that ends the doubt about unsynced keys.
 *
 *   inDoubt, repairCommit, repair          LogIntegrity, DoubtTracker
 *   support, granted, count, decide        VoteTally, RaftNode.becomeLeader
 *   hasReconnected                         RaftNode.onVoterConnected
 *   isUnchecked, checkTerm                 TermCheck, TermChecks
 *   become, campaign, answerVote, append   RaftNode
 *   configure, renewal                     RoomOwner.configuration, CopyCommand.doubt
 *
 * Mistake DOUBT_COUNTS: LogIntegrity.ballot returns .granted instead of .doubtful.
 * Mistake EARLY_REPAIR: LogIntegrity.hasCaughtUp does not wait for repairCommit.
 * Mistake SAME_EPOCHS: a leader in doubt begins with a no-op, as it does below feature level 5. If it is replaced
 *   before its configuration is committed, its successor keeps the old epochs.
 * Mistake OLD_BALLOT: VoteTally.distrust does nothing. A candidate outlasts a restore, and wins with a ballot that is
 *   older than the voter's log.
 * Mistake DEPOSED_LEADER: a restored node follows a leader without a term check. It has forgotten the newer term, so it
 *   helps a deposed leader to commit, and catches up with it.
 * Mistake RESTORED_WITNESS: a restored node answers heartbeats before its own term check. Two that have forgotten the
 *   same term confirm a deposed leader to each other.
 */

#define TERMS 3
#define NOBODY 3
#define NOT_STARTED 255
#define me _pid
#define first(t) (1 << 2 * ((t) - 1))
#define second(t) (2 << 2 * ((t) - 1))
#define within(some, all) (((some) & ~(all)) == 0)
#define isQuorum(voters) (((voters) & ((voters) - 1)) != 0)
#define onAnyDisk (log[0] | log[1] | log[2])
#define witness(condition, text) if :: condition -> printf(text) :: else fi

mtype = { follower, candidate, leader };
mtype role[3] = { leader, follower, follower };
byte term[3] = 1, vote[3] = 0, log[3] = 1;
byte commit[3] = { 1, 0, 0 }; /* What a leader has committed in its term. */
byte support[3], granted[3];  /* The voters that agree with a candidate, and those of them that are not in doubt. */
bool hasReconnected[3];       /* A voter has restarted during this candidate's election. */
bool inDoubt[3];
bool isUnchecked[3];          /* Restored, and no leader's term has been confirmed to it since. */
bool leadsInDoubt[3];
byte repairCommit[3] = NOT_STARTED;
bool mayRestore[3] = { true, true, false };

byte committed = 1;           /* For the property. Entries leave it when a leader in doubt goes on without them. */
byte renewals;                /* The entries that lead to new epochs, from the last loss on. 0 if there was no loss. */

#define CONFIGURED_TERMS (TERMS - 1) /* No election follows that could lose the last leader's second entry. */

#ifdef SAME_EPOCHS
#define renewal(t) second(t)
#else
#define renewal(t) first(t)
#endif

inline become(n, newRole, newTerm) {
    d_step {
        if :: newTerm != term[n] -> vote[n] = NOBODY; repairCommit[n] = NOT_STARTED :: else fi;
        role[n] = newRole; term[n] = newTerm; support[n] = 0; granted[n] = 0; hasReconnected[n] = false; commit[n] = 0;
        leadsInDoubt[n] = false
    }
}

#ifdef DOUBT_COUNTS
#define isDoubtful(voter) false
#else
#define isDoubtful(voter) inDoubt[voter]
#endif

inline count(n) { support[n] = support[n] | 1 << me; granted[n] = granted[n] | (isDoubtful(me) -> 0 : 1 << me) }

#ifdef OLD_BALLOT
#define isUnanimous(n) (support[n] == 7)
#else
#define isUnanimous(n) (support[n] == 7 && !hasReconnected[n])
#endif

inline decide(n) {
    if
    :: isQuorum(granted[n]) || isUnanimous(n) ->
        if
        :: !isQuorum(granted[n]) ->
            witness(!within(committed, onAnyDisk), "a unanimous election goes on without entries that no disk has");
            witness(!within(committed & onAnyDisk, log[me]), "a unanimous election saves a committed entry");
            if
            :: !within(committed, onAnyDisk) -> renewals = renewal(term[n])
            :: else -> renewals = (renewals == 0 -> 0 : renewals | renewal(term[n]))
            fi;
            committed = committed & onAnyDisk
        :: else ->
            assert(renewals == 0 || (log[n] & renewals) != 0);
            witness(renewals != 0 && log[n] < second(term[n] - 1), "a successor finds that new epochs are still due")
        fi;
        assert(within(committed, log[n]));
        last = granted[n]; become(n, leader, term[n]); leadsInDoubt[n] = !isQuorum(last); last = 0;
        inDoubt[n] = false; isUnchecked[n] = false; log[n] = log[n] | first(term[n])
    :: else ->
        witness(isQuorum(support[n]), "a majority with a doubtful vote has to wait");
        witness(support[n] == 7, "ballots from before and after a restore do not add up")
    fi
}

inline campaign() { become(me, candidate, term[me] + 1); vote[me] = me; count(me) }

inline answerVote(from) {
    if :: term[from] > term[me] -> become(me, follower, term[from]) :: else fi;
    vote[me] = from; count(from); decide(from)
}

inline configure() { log[me] = log[me] | second(term[me]) }

inline dropAnyTail(entries) {
    do
    :: d_step {
        entries > 1 -> last = 1;
        do :: last * 2 <= entries -> last = last * 2 :: else -> break od;
        entries = entries - last; last = 0
    }
    :: break
    od
}

#ifdef EARLY_REPAIR
#define hasCaughtUp(known) ((known) >= first(term[me]))
#else
#define hasCaughtUp(known) ((known) >= first(term[me]) && (known) >= repairCommit[me])
#endif

inline repair(from) {
    if :: repairCommit[me] == NOT_STARTED -> repairCommit[me] = commit[from] :: else fi;
    if
    :: hasCaughtUp(commit[from] & sent) ->
        inDoubt[me] = false; repairCommit[me] = NOT_STARTED; printf("a replica catches up and ends its doubt")
    :: true /* It is too early, or DoubtTracker looks later. */
    fi
}

/* The follower gets any prefix of the leader's log. Its acknowledgement counts even while it is in doubt. */
inline append(from) {
    become(me, follower, term[from]);
    sent = log[from]; dropAnyTail(sent);
    log[me] = (within(sent, log[me]) -> log[me] : sent);
    if :: inDoubt[me] -> repair(from) :: else fi;
    if
    :: sent >= first(term[from]) && sent > commit[from] ->
        assert(within(committed, log[from]));
        commit[from] = sent; committed = committed | sent & (first(term[from]) | second(term[from]))
    :: true /* Lost, or nothing to commit. */
    fi;
    sent = 0
}

#ifdef RESTORED_WITNESS
#define answersHeartbeats(n) true
#else
#define answersHeartbeats(n) (!isUnchecked[n])
#endif

/* Of three voters, only the leader and the third one together share a member with every quorum. */
#define third(n) (3 - me - (n))

inline checkTerm(from) {
    become(me, follower, term[from]);
    if
    :: leadsInDoubt[from] && vote[me] == from ->
        isUnchecked[me] = false; printf("a unanimous election confirms the term")
    :: term[third(from)] <= term[from] && answersHeartbeats(third(from)) ->
        become(third(from), follower, term[from]);
        isUnchecked[me] = false; printf("the other voters confirm the term")
    :: true -> witness(term[third(from)] > term[from], "a restored node does not follow a deposed leader")
    fi
}

#ifdef DEPOSED_LEADER
#define mayFollow true
#else
#define mayFollow (!isUnchecked[me])
#endif

#ifdef OLD_BALLOT
#define oldBallot(n) 0
#else
#define oldBallot(n) (granted[n] & 1 << me)
#endif

inline restore() {
    become(me, follower, term[me]);
    for (other : 0 .. 2) {
        hasReconnected[other] = role[other] == candidate;
        support[other] = support[other] - oldBallot(other); granted[other] = granted[other] - oldBallot(other)
    }
    other = 0; mayRestore[me] = false; inDoubt[me] = true; isUnchecked[me] = true; repairCommit[me] = NOT_STARTED;
    dropAnyTail(log[me]);
    do :: log[me] < first(term[me]) -> term[me]-- :: else -> break od;
    vote[me] = (term[me] == 1 -> 0 : NOBODY)
}

#define isHeard(n, asRole) (role[n] == asRole && term[n] >= term[me])
#define mayVoteFor(n) (isHeard(n, candidate) && log[n] >= log[me] && (support[n] & 1 << me) == 0 && \
    (term[n] > term[me] || vote[me] == NOBODY || vote[me] == n))
#define left ((me + 1) % 3)
#define right ((me + 2) % 3)

active [3] proctype replica() {
    byte other, sent, last;
end:
    do
    :: atomic { term[me] < TERMS -> campaign() }
    :: atomic { term[me] <= CONFIGURED_TERMS && commit[me] != 0 && log[me] < second(term[me]) -> configure() }
    :: atomic { mayRestore[me] -> restore() }
    :: atomic {
        if :: mayVoteFor(left) -> other = left :: mayVoteFor(right) -> other = right fi;
        answerVote(other); other = 0
    }
    :: atomic {
        if :: isHeard(left, leader) -> other = left :: isHeard(right, leader) -> other = right fi;
        if :: mayFollow -> append(other) :: else -> checkTerm(other) fi;
        other = 0
    }
    od
}
