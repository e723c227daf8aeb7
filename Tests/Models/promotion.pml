/*
 * Planned and forced promotions between two regions.
 *
 * Properties:
 *   1. Unless an operator has used force, only one region accepts writes, and it has all acknowledged ones.
 *   2. Even with force, no generation has two primaries, and no region writes in an epoch of which it lacks a write.
 *   3. Every acknowledged write stays in one of the regions, or in a saved tail.
 *
 * Two paired clusters with one partition each, two writes, and three commands of an operator, or four without a
 * switch-over. Each Raft group is one reliable state. Its leader may change at any time, so a partition acts on any
 * control state that its cluster has ever had, and a control leader on any hello that the other cluster has ever sent.
 * A switch-over may time out at any time. Data is a set of writes, and is copied in one step.
 *
 * Left out: pairing, detaching, users and revocations, feature levels, restored disks and conflicts, log retention,
 * and ShardContext.notePeerGeneration, which only stops writes sooner.
 *
 *   Region, change, hear, operate   RegionState, RegionLeader.nextState and decide
 *   Copy, transition, follow        CopyState, RegionPartition
 *   pull, saved                     FeedReceiver and LogFeed, TailExport
 *
 * Mistake ANY_DRAIN: RegionLeader.noteDrained takes the report of an earlier hand-over for the current one.
 * Mistake NO_SKIP: RegionState.forced always adds one to the generation.
 * Mistake OLDER_TAIL: RegionPartition never proposes `keepTail`, as below feature level 5. A region that is fenced,
 *   forced back and fenced again saves nothing from before its last promotion, even if the other never copied it.
 */

#define COMMANDS 4
#define WRITES 2
#define witness(condition, text) if :: condition -> printf(text) :: else fi

mtype = { primary, handingOver, standby, promoting, fenced, writing, sealed, following };
typedef Region { mtype role; byte generation, peerRevision; bool wasForced, isDrained }
typedef Copy { mtype mode; byte revision, generation, sealedFor, drainedFor, data, tail, epoch; bool isSaved }
typedef Cluster { Region history[2 * COMMANDS + 2]; byte revision, reported; Copy copy }
Cluster clusters[2];

byte commands, writes, saved;
bool hasForced, hasPlanned;
byte primaries[2];                /* For the properties: the generations in which each cluster was the primary, */
byte written[2 * COMMANDS + 2];   /* and the writes of each epoch, which is named after the generation that began it. */

#define here clusters[me]
#define there clusters[1 - me]
#define state here.history[here.revision]
#define view here.history[own]
#define other there.history[heard]
#define isSource(region) (region.role == primary || region.role == handingOver)
#define acknowledged ((1 << writes) - 1)

inline change(newRole, newGeneration, isForced) {
    here.history[here.revision + 1].role = newRole;
    here.history[here.revision + 1].generation = newGeneration;
    here.history[here.revision + 1].wasForced = isForced;
    here.history[here.revision + 1].peerRevision = state.peerRevision;
    here.revision++;
    if :: state.role == primary -> primaries[me] = primaries[me] | 1 << state.generation :: else fi;
    assert((primaries[0] & primaries[1]) == 0)
}

inline become(newRole) { change(newRole, state.generation, state.wasForced) }

#ifdef NO_SKIP
#define forcedGeneration (state.generation + 1)
#else
#define forcedGeneration (state.generation + (isSource(state) -> 2 : 1))
#endif

inline operate() {
    commands++;
    if
    :: hasForced = true; change(primary, forcedGeneration, true)
    :: state.role == fenced -> become(standby)
    :: state.role == standby && commands < COMMANDS -> hasPlanned = true; become(promoting)
    fi
}

#define keepsData (state.role == fenced || state.role == primary || isSource(state) && other.wasForced)
#define isCurrent (other.generation == state.generation && isSource(other) != isSource(state))

inline hear() {
    if
    :: other.generation > state.generation -> change((keepsData -> fenced : standby), other.generation, other.wasForced)
    :: isCurrent && isSource(state) && heard > state.peerRevision &&
        (other.role == promoting || state.role == handingOver) ->
        become((other.role == promoting -> handingOver : primary)); state.peerRevision = heard
    :: isCurrent && state.role == promoting && other.isDrained && other.peerRevision == here.revision ->
        change(primary, state.generation + 1, false)
    :: else
    fi
}

#define isNew (here.copy.generation != view.generation)
#define mustActivate (here.copy.mode != writing && (view.role == primary || view.role == handingOver && isNew))
#define mustSeal (view.role != primary && (view.role == handingOver || here.copy.mode == writing || isNew))

#ifdef OLDER_TAIL
#define keepsTail false
#else
#define keepsTail (here.copy.mode == sealed && !here.copy.isSaved)
#endif

inline transition() {
    if
    :: mustActivate ->
        if
        :: isNew && (view.wasForced || here.copy.drainedFor == 0) ->
            here.copy.epoch = view.generation; here.copy.drainedFor = 0
        :: else -> witness(!isNew, "a partition resumes after a cancelled hand-over")
        fi;
        witness(isNew && keepsTail && here.copy.tail != 0, "a region is promoted again with an unsaved tail");
        if :: isNew && !keepsTail -> here.copy.tail = 0 :: else fi;
        here.copy.mode = writing; here.copy.sealedFor = 0; here.copy.isSaved = false;
        here.copy.revision = (view.role == primary -> own : own - 1)
    :: else ->
        if :: here.copy.mode == writing -> here.copy.mode = sealed :: else fi;
        if :: view.role == handingOver -> here.copy.sealedFor = own :: else fi;
        here.copy.revision = own
    fi;
    here.copy.generation = view.generation
}

inline pull() {
    if
    :: here.copy.sealedFor != 0 && here.copy.sealedFor == there.copy.drainedFor ->
        assert((here.copy.data | there.copy.tail) == there.copy.data);
        printf("a former primary follows without a snapshot")
    :: else
    fi;
    if :: here.copy.data != there.copy.data || here.copy.mode == sealed -> here.copy.drainedFor = 0 :: else fi;
    here.copy.mode = following; here.copy.sealedFor = 0;
    here.copy.data = there.copy.data; here.copy.epoch = there.copy.epoch;
    assert((here.copy.data | saved) == acknowledged);
    if :: there.copy.sealedFor != 0 -> here.copy.drainedFor = there.copy.sealedFor :: true fi;
    if :: here.copy.drainedFor != 0 && view.role == promoting -> there.reported = here.copy.drainedFor :: true fi
}

#define wasHandedOver (here.copy.sealedFor != 0 && !view.wasForced && view.role != fenced)
#define isServed (other.generation == view.generation && isSource(other) && heard >= there.copy.revision && \
    (there.copy.mode == writing || there.copy.mode == sealed && there.copy.generation == other.generation))

inline follow() {
    if
    :: here.copy.mode == sealed && !here.copy.isSaved && !wasHandedOver ->
        saved = saved | here.copy.tail & ~there.copy.data; here.copy.isSaved = true;
        witness(saved != 0, "a fenced region saves the writes that were left behind")
    :: else -> if :: view.role != fenced -> pull() :: else fi
    fi
}

inline write() {
    assert(hasForced || there.copy.mode != writing && here.copy.data == acknowledged);
    assert((written[here.copy.epoch] & ~here.copy.data) == 0);
    witness(!hasForced && view.generation == 3 && writes > 0, "a region writes after switching over and back");
    witness(there.copy.mode == writing, "both regions accept writes after a forced promotion");
    here.copy.data = here.copy.data | 1 << writes;
    here.copy.tail = here.copy.tail | 1 << writes;
    written[here.copy.epoch] = written[here.copy.epoch] | 1 << writes;
    writes++
}

proctype cluster(bit me) {
    byte own, heard; /* The revisions of the two control states on which a step is based. */
    do
    :: atomic { commands < COMMANDS - hasPlanned && state.role != primary -> operate() }
    :: atomic { state.role == promoting -> become(standby) }
#ifdef ANY_DRAIN
    :: atomic { state.role == handingOver && here.reported != 0 -> state.isDrained = true }
#else
    :: atomic { state.role == handingOver && here.reported == here.revision -> state.isDrained = true }
#endif
    :: atomic { select(heard : 1 .. there.revision); hear(); heard = 0 }
    :: atomic {
        select(own : 1 .. here.revision);
        if
        :: view.role == primary && here.copy.mode == writing && writes < WRITES -> write()
        :: own > here.copy.revision && (mustActivate || mustSeal) -> transition()
        :: own >= here.copy.revision && !isSource(view) && here.copy.mode != writing && !isNew ->
            select(heard : 1 .. there.revision);
            if :: isServed -> follow() :: else fi
        :: else
        fi;
        own = 0; heard = 0
    }
    od
}

init {
    atomic {
        clusters[0].revision = 1; clusters[0].history[1].role = primary; clusters[0].history[1].generation = 1;
        clusters[1].revision = 1; clusters[1].history[1].role = standby; clusters[1].history[1].generation = 1;
        clusters[0].copy.mode = writing; primaries[0] = 1 << 1;
        clusters[1].copy.mode = following; clusters[1].copy.revision = 1; clusters[1].copy.generation = 1;
        run cluster(0); run cluster(1)
    }
}
