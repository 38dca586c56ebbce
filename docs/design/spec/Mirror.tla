------------------------------- MODULE Mirror -------------------------------
(* Mirrored queues: the logs. Every possible next leader must have all confirmed entries.                             *)
(*                                                                                                                    *)
(* Each action is a step of mirror/group.go or mirror/table.go. Every decision is an entry of the cluster's one       *)
(* consensus group, modelled as the variable cfg, which changes atomically. Failure detection may be wrong: any node  *)
(* may be removed from the in-sync set, or be elected, at any time. Messages may be delayed without limit, so a       *)
(* leader may act on old information. A member is <<node, incarnation>>. A RAM node that restarts has lost its log,   *)
(* and is a new member. A disk node keeps its synced entries and a prefix of the others, but may lose settled entries *)
(* at the end of its log.                                                                                             *)
(*                                                                                                                    *)
(* A faulty disk may also come back with any prefix of its log, without noticing the loss. Two rules deal with that:  *)
(*   1. A copy is proved before it leads. A disk node that cannot show a clean stop is a new member too (Reboot). It  *)
(*      leads only after a comparison with most of the complete copies (Compare).                                     *)
(*   2. A mirror never discards committed entries just because its leader lacks them (Protects). The leader hands     *)
(*      over to that mirror instead (Yield).                                                                          *)
EXTENDS Naturals, Sequences, FiniteSets, TLC
CONSTANTS Nodes, Ram,
          RequireDisk, \* ha-disk-sync: required; else RAM nodes alone may confirm
          Unclean,     \* ha-promote-on-failure: always
          Settles,     \* entries are settled, and then removed from the logs
          Faulty,      \* disk nodes that may lose what they have synced
          Targets,     \* sets of nodes that policy may want; at first it wants all
          MaxEntries, MaxEpoch, MaxForgets

VARIABLES cfg,       \* what is decided: epoch, leader, isr (in sync), elig (eligible), want (target set), and part: while no disk node has all
                     \* confirmed entries, the disk nodes that may have some of them
          log,       \* log[n]: the epochs of n's entries; an entry is <<index, epoch>>
          disk,      \* disk[n]: what n has synced
          ep,        \* ep[n]: the newest epoch that n has seen
          with,      \* with[n]: n's log agrees with that of the leader of this epoch
          began,     \* began[n]: the newest epoch that n has led in. After a restart n no longer leads in that epoch
          lead,      \* lead[n]: what n knows as the leader of epoch ep[n]; None if it does not lead
          inc,       \* inc[n]: incarnation
          known,     \* known[n]: how many of its stored entries n knows to be committed; only kept if a disk is faulty
          confirmed, \* entries that publishers were told are safe; only they are delivered
          settled,   \* confirmed entries that are settled
          wasted     \* a leader was elected without an entry that was confirmed and is on a disk
vars == <<cfg, log, disk, ep, with, began, lead, inc, known, confirmed, settled, wasted>>

Members == Nodes \X (1..(MaxForgets + 1))
Me(n) == <<n, inc[n]>>
Now(p) == inc[p[1]] = p[2]                       \* that incarnation is still running, or frozen
OnDisk(S) == \E p \in S : p[1] \notin Ram
Enough(S, T) == 2 * Cardinality(S) >= Cardinality(T) /\ (RequireDisk => OnDisk(S))
Cut(s, k) == SubSeq(s, 1, k)
Longest(K) == CHOOSE k \in K : \A j \in K : j <= k
Least(K) == CHOOSE k \in K : \A j \in K : k <= j
Lcp(s, t) == Longest({k \in 0..Len(s) : k <= Len(t) /\ Cut(s, k) = Cut(t, k)})
Stored(n) == IF n \in Ram THEN Len(log[n]) ELSE Lcp(disk[n], log[n])
Has(s, e) == Len(s) >= e[1] /\ s[e[1]] = e[2]
Kept(n, e) == Has(log[n], e) /\ (n \in Ram \/ Has(disk[n], e))
None == <<>>
Leads(n) == lead[n] # None

\* What a leader knows:
\*   isr, want: as the leader last learnt them; fresh: whether they are from the newest decision
\*   asked: members that the leader has proposed for the in-sync set. They count at once
\*   acked: how much of the leader's log each member has stored
\*   done: how far the leader has confirmed
\*   goal: what a member needs to be added. At first that is the whole log at the start of the epoch, because a former
\*     leader may have confirmed any of it. Later it also covers what this leader has confirmed
\*   left: nodes that had no replica of the queue for a while. What they had stored no longer counts
\* A leader learns the decisions in order.
Part(c, n) == n \in c.want \cup c.part \/ \E p \in c.isr \cup c.elig : p[1] = n
Others(c) == {n \in Nodes : ~Part(c, n)}
Knows(acked, goal, done) == [isr |-> cfg.isr, want |-> cfg.want, fresh |-> TRUE, left |-> Others(cfg), asked |-> {},
                             acked |-> acked, goal |-> goal, done |-> done]

Init == /\ \E l \in Nodes : cfg = [epoch |-> 1, leader |-> <<l, 1>>, isr |-> {<<n, 1>> : n \in Nodes}, elig |-> {}, want |-> Nodes, part |-> {}]
        /\ log = [n \in Nodes |-> <<>>] /\ disk = log /\ ep = [n \in Nodes |-> 0] /\ with = [n \in Nodes |-> FALSE]
        /\ began = ep /\ known = ep /\ lead = [n \in Nodes |-> None] /\ inc = [n \in Nodes |-> 1] /\ confirmed = {} /\ settled = {} /\ wasted = FALSE

(* The leader *)

Begin(n) == /\ cfg.leader = Me(n) /\ began[n] < cfg.epoch /\ ep[n] <= cfg.epoch
            /\ ep' = [ep EXCEPT ![n] = cfg.epoch] /\ began' = [began EXCEPT ![n] = cfg.epoch] /\ with' = [with EXCEPT ![n] = TRUE]
            /\ lead' = [lead EXCEPT ![n] = Knows([p \in Members |-> 0], Len(log[n]), 0)]
            /\ UNCHANGED <<cfg, log, disk, inc, confirmed, settled, wasted, known>>
Learn(l) == /\ Leads(l) /\ ~lead[l].fresh /\ cfg.leader = Me(l) /\ cfg.epoch = ep[l]
            /\ lead' = [lead EXCEPT ![l] = Knows([p \in Members |-> IF p[1] \in @.left THEN 0 ELSE @.acked[p]], @.goal, @.done)]
            /\ UNCHANGED <<cfg, log, disk, ep, with, began, inc, confirmed, settled, wasted, known>>
Publish(l) == /\ Leads(l) /\ Len(log[l]) < MaxEntries
              /\ log' = [log EXCEPT ![l] = Append(@, ep[l])]
              /\ UNCHANGED <<cfg, disk, ep, with, began, lead, inc, confirmed, settled, wasted, known>>
\* The whole in-sync set has stored the entry, including the leader. So have the proposed members, which may join at any moment.
Confirm(l) == /\ Leads(l) /\ lead[l].done < Stored(l) /\ Enough(lead[l].isr, lead[l].want)
              /\ \A p \in (lead[l].isr \cup lead[l].asked) \ {Me(l)} : lead[l].acked[p] > lead[l].done
              /\ LET i == lead[l].done + 1
                 IN /\ lead' = [lead EXCEPT ![l].done = i, ![l].goal = IF @ > i THEN @ ELSE i]
                    /\ confirmed' = confirmed \cup {<<i, log[l][i]>>}
              /\ UNCHANGED <<cfg, log, disk, ep, with, began, inc, settled, wasted, known>>
\* only what is committed can be settled
Settle(l) == /\ Settles /\ Leads(l)
             /\ \E i \in 1..lead[l].done : <<i, log[l][i]>> \notin settled /\ settled' = settled \cup {<<i, log[l][i]>>}
             /\ UNCHANGED <<cfg, log, disk, ep, with, began, lead, inc, confirmed, wasted, known>>
Ask(l, p) == /\ Leads(l) /\ lead[l].fresh /\ lead[l].asked = {} /\ p \notin lead[l].isr /\ p[1] \in lead[l].want
             /\ Now(p) /\ lead[l].acked[p] >= lead[l].goal
             /\ lead' = [lead EXCEPT ![l].asked = {p}]
             /\ UNCHANGED <<cfg, log, disk, ep, with, began, inc, confirmed, settled, wasted, known>>

(* A mirror *)

\* The index up to which m's log equals that of its leader l, or differs only in settled entries. Each node may have forgotten
\* the epochs before the run of its first live entry. fm and fl are the first entries whose epochs m and l still know.
Known(n) == {1} \cup {i \in 2..Len(log[n]) : log[n][i] # log[n][i - 1] /\ \A j \in 1..(i - 1) : <<j, log[n][j]>> \in settled}
Common(m, l, fm, fl) ==
  Longest({0} \cup {k \in 1..Len(log[m]) : /\ k <= Len(log[l])
                                           /\ \/ k < fl
                                              \/ k < fm /\ log[l][k] <= log[m][fm]
                                              \/ k >= fm /\ log[l][k] = log[m][k]})
\* Rule 2: m has committed entries after k that are not settled
Protects(m, k) == \E i \in (k + 1)..known[m] : <<i, log[m][i]>> \notin settled
\* m takes the next entry, and truncates the entries that contradict l's log. A leader of an older epoch is fenced.
Ship(l, m) == /\ l # m /\ Leads(l) /\ ep[m] <= ep[l] /\ ~(Leads(m) /\ ep[m] = ep[l])
              /\ \E fm \in Known(m), fl \in Known(l) :
                   LET k == Common(m, l, fm, fl)
                   IN /\ ~Protects(m, k)
                      /\ log' = [log EXCEPT ![m] = Cut(@, k) \o (IF k < Len(log[l]) THEN <<log[l][k + 1]>> ELSE <<>>)]
                      /\ known' = [known EXCEPT ![m] = IF Faulty = {} THEN 0 ELSE Least({k, Stored(m), Longest({@, lead[l].done})})]
              /\ ep' = [ep EXCEPT ![m] = ep[l]] /\ with' = [with EXCEPT ![m] = TRUE] /\ lead' = [lead EXCEPT ![m] = None]
              /\ <<log, ep, with, known>>' # <<log, ep, with, known>>
              /\ UNCHANGED <<cfg, disk, began, inc, confirmed, settled, wasted>>
Ack(l, m) == /\ l # m /\ Leads(l) /\ ep[m] = ep[l] /\ with[m] /\ lead[l].acked[Me(m)] < Stored(m)
             /\ lead' = [lead EXCEPT ![l].acked[Me(m)] = Stored(m)]
             /\ UNCHANGED <<cfg, log, disk, ep, with, began, inc, confirmed, settled, wasted, known>>

(* The nodes *)

Sync(n) == /\ n \notin Ram /\ disk[n] # log[n]
           /\ disk' = [disk EXCEPT ![n] = log[n]]
           /\ UNCHANGED <<cfg, log, ep, with, began, lead, inc, confirmed, settled, wasted, known>>
\* A starting process sends nothing before it has applied all earlier decisions. So it knows the epoch.
Restart(n, s) == /\ log' = [log EXCEPT ![n] = s] /\ disk' = [disk EXCEPT ![n] = s]
                 /\ ep' = [ep EXCEPT ![n] = cfg.epoch] /\ with' = [with EXCEPT ![n] = FALSE] /\ lead' = [lead EXCEPT ![n] = None]
                 /\ known' = [known EXCEPT ![n] = Least({@, Len(s)})]
                 /\ UNCHANGED <<cfg, began, confirmed, settled, wasted>>
Crash(n) == /\ Faulty = {} /\ n \notin Ram /\ inc' = inc
            /\ \E s \in {disk[n]} \cup {Cut(log[n], k) : k \in Lcp(disk[n], log[n])..Len(log[n])}, k \in 0..MaxEntries :
                 k <= Len(s) /\ (\A i \in (k + 1)..Len(s) : <<i, s[i]>> \in settled) /\ Restart(n, Cut(s, k))
Forget(n) == n \in Ram /\ inc[n] <= MaxForgets /\ inc' = [inc EXCEPT ![n] = @ + 1] /\ Restart(n, <<>>)
\* Rule 1: the node comes back as a new member. A faulty node may have less than it had synced.
Reboot(n) == /\ Faulty # {} /\ n \notin Ram /\ inc[n] <= MaxForgets /\ inc' = [inc EXCEPT ![n] = @ + 1]
             /\ \E k \in 0..Len(disk[n]) : (n \in Faulty \/ k = Len(disk[n])) /\ Restart(n, Cut(disk[n], k))
\* A node that no longer has a replica of the queue deletes its log, and stops leading.
Delete(n) == /\ log[n] # <<>> /\ ~Part(cfg, n)
             /\ inc' = inc /\ Restart(n, <<>>)

(* Decisions. Each decision invalidates all earlier requests. *)

Decide(c) == /\ cfg' = c
             /\ lead' = [n \in Nodes |-> IF Leads(n) THEN [lead[n] EXCEPT !.fresh = FALSE, !.left = @ \cup Others(c)]
                                                     ELSE None]
             /\ UNCHANGED <<log, disk, ep, with, began, inc, settled, wasted, known>>
InSync(c, S) == LET e == IF Enough(S, c.want) THEN {} ELSE {p \in c.isr \cup c.elig : \A q \in S : q[1] # p[1] \/ (q # p /\ p[1] \in Ram)}
                IN [c EXCEPT !.isr = S, !.elig = e,
                             !.part = IF OnDisk(S \cup e) THEN {} ELSE (@ \cup c.want \cup {p[1] : p \in c.isr \cup c.elig}) \ Ram]

Leave(p) == p \in cfg.isr \ {cfg.leader} /\ Decide(InSync(cfg, cfg.isr \ {p})) /\ UNCHANGED confirmed
Grant(l, p) == /\ Leads(l) /\ lead[l].fresh /\ p \in lead[l].asked /\ Now(p)
               /\ Decide(InSync(cfg, {q \in cfg.isr : q[1] # p[1] \/ q[1] \in Ram} \cup {p})) /\ UNCHANGED confirmed
Retarget(T) == T # cfg.want /\ Decide(InSync([cfg EXCEPT !.want = T], cfg.isr)) /\ UNCHANGED confirmed
Elect(p) == /\ cfg.epoch < MaxEpoch /\ p \in cfg.isr \cup cfg.elig /\ Now(p)
            /\ LET c == [cfg EXCEPT !.epoch = @ + 1, !.leader = p]
               IN Decide(IF p \in cfg.isr THEN c ELSE InSync(c, {p}))
            /\ UNCHANGED confirmed
\* An unclean election: no member with all confirmed entries is left, or none is reachable and the policy accepts losses.
\* Only this case needs leases to keep a former leader from confirming more, because a leader that is alone in sync asks no
\* mirror. The reachable node with the most entries leads. The election waits for disk nodes that may have more.
Newest(s) == IF s = <<>> THEN 0 ELSE s[Len(s)]
More(s, t) == Newest(s) > Newest(t) \/ (Newest(s) = Newest(t) /\ Len(s) > Len(t))
Best(n) == \E There \in SUBSET Nodes : n \in There /\ cfg.part \subseteq There /\ \A m \in There : ~More(log[m], log[n])
Promote(p) == /\ cfg.epoch < MaxEpoch /\ Now(p) /\ (Unclean \/ (Best(p[1]) /\ \A q \in cfg.isr \cup cfg.elig : ~Now(q) /\ q[1] \in Ram))
              /\ cfg' = [cfg EXCEPT !.epoch = @ + 1, !.leader = p, !.isr = {p}, !.elig = {}, !.part = IF OnDisk({p}) THEN {} ELSE @]
              /\ lead' = [n \in Nodes |-> None]
              /\ confirmed' = {e \in confirmed : Kept(p[1], e)}
              /\ wasted' = (~Unclean /\ \E e \in confirmed \ settled : ~Kept(p[1], e) /\ \E n \in Nodes \ Ram : Has(disk[n], e))
              /\ UNCHANGED <<log, disk, ep, with, began, inc, settled, known>>
\* Rule 1: no complete copy is proved. Among most of the complete copies, the longest stored log leads. If the faulty disk
\* has the only complete copy, the entries that it has lost are no longer guaranteed. Leases then stop former leaders, as in Promote.
Complete == {p[1] : p \in cfg.isr \cup cfg.elig} \ Ram
Compare(n) == /\ cfg.epoch < MaxEpoch /\ n \in Complete /\ \A q \in cfg.isr \cup cfg.elig : ~Now(q)
              /\ \E There \in SUBSET Complete : /\ n \in There /\ 2 * Cardinality(There) > Cardinality(Complete)
                                                /\ \A m \in There : ~More(Cut(log[m], Stored(m)), Cut(log[n], Stored(n)))
              /\ LET c == [cfg EXCEPT !.epoch = @ + 1, !.leader = Me(n)]
                     rest == {q \in cfg.isr : q[1] # n}
                     d == InSync(c, (IF rest = cfg.isr THEN {} ELSE rest) \cup {Me(n)})
                 IN IF Complete \subseteq Faulty
                    THEN /\ cfg' = d /\ lead' = [m \in Nodes |-> None] /\ confirmed' = {e \in confirmed : Kept(n, e)}
                         /\ UNCHANGED <<log, disk, ep, with, began, inc, known, settled, wasted>>
                    ELSE Decide(d) /\ UNCHANGED confirmed
\* Rule 2: m has committed entries that its leader l lacks, and all that l can have confirmed. m becomes the only complete copy.
Yield(l, m) == /\ cfg.epoch < MaxEpoch /\ l # m /\ Leads(l) /\ lead[l].fresh /\ ep[m] <= ep[l]
               /\ LET k == Lcp(log[m], log[l]) IN Protects(m, k) /\ Least({k, Stored(m)}) >= lead[l].goal
               /\ cfg' = [cfg EXCEPT !.epoch = @ + 1, !.leader = Me(m), !.isr = {Me(m)}, !.elig = {}]
               /\ lead' = [n \in Nodes |-> None]
               /\ UNCHANGED <<log, disk, ep, with, began, inc, known, confirmed, settled, wasted>>

Next == \/ \E n \in Nodes : \/ Begin(n) \/ Learn(n) \/ Publish(n) \/ Confirm(n) \/ Settle(n)
                            \/ Sync(n) \/ Crash(n) \/ Forget(n) \/ Reboot(n) \/ Delete(n) \/ Compare(n)
        \/ \E l, m \in Nodes : Ship(l, m) \/ Ack(l, m) \/ Yield(l, m)
        \/ \E l \in Nodes, p \in Members : Ask(l, p) \/ Grant(l, p)
        \/ \E p \in Members : Leave(p) \/ Elect(p) \/ Promote(p)
        \/ \E T \in Targets : Retarget(T)
Spec == Init /\ [][Next]_vars

\* Every possible next leader has every confirmed entry that is not settled, even if the power fails now.
NothingLost == \A p \in cfg.isr \cup cfg.elig : Now(p) => \A e \in confirmed \ settled : Kept(p[1], e)
\* With RequireDisk, some disk node can lead.
SomeoneCanLead == RequireDisk => OnDisk(cfg.isr \cup cfg.elig)
\* No node is elected that has less than an absent disk node. The disk node would have to discard the rest when it returns.
NothingWasted == ~wasted
\* An index is confirmed for only one entry, until that entry is settled.
Agreed == \A e, f \in confirmed \ settled : e[1] = f[1] => e = f

\* An intact disk keeps the entries that it knows to be committed
NothingDiscarded == [][\A n \in Nodes \ Faulty : \A i \in 1..known[n] : <<i, log[n][i]>> \in settled \/ Has(log'[n], <<i, log[n][i]>>)]_vars

\* a bound for the model with three nodes and a faulty disk: nodes restart only when something is confirmed, and in the first epoch
LateRestarts == \A n \in Nodes : inc'[n] # inc[n] => confirmed # {} /\ cfg.epoch = 1

Symmetry == Permutations(Nodes \ (Ram \cup Faulty)) \cup Permutations(Ram)
=============================================================================
