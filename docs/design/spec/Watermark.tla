---------------------------- MODULE Watermark ------------------------------
(* Mirrored queues: which messages are marked as redelivered. The next leader must know which entries clients may     *)
(* have received, and no delivery may wait for a disk.                                                                *)
(*                                                                                                                    *)
(* The actions are steps of mirror/watermark.go. The model assumes that all nodes have the backlog; Mirror.tla covers *)
(* the logs. It also assumes that no node delivers once another leader is elected; Lease.tla covers that. Entries are *)
(* delivered in order, so one number says how far clients have received them. A member is <<node, incarnation>>. A    *)
(* node that restarts has lost the watermark.                                                                         *)
EXTENDS Naturals, Sequences, FiniteSets, TLC
CONSTANTS Nodes, Entries, MaxDecisions, MaxRestarts

VARIABLES decs,      \* the decisions: epoch, leader, isr (in sync), elig (eligible)
          at,        \* at[n]: the last decision that n has applied; 0 if none since its start
          first,     \* first[n]: the decision that says that n has started
          inc,       \* inc[n]: incarnation
          ep,        \* ep[n]: the newest epoch that n has seen
          with,      \* with[n]: the epoch whose leader has told n its watermark
          watermark, \* watermark[n]: entries up to here may have been delivered, as far as n knows
          lead,      \* lead[n]: what n knows as a leader; None if it does not lead
          delivered  \* the last entry that any leader has delivered
vars == <<decs, at, first, inc, ep, with, watermark, lead, delivered>>

None == <<>>
Nobody == <<None, 0>>
Members == Nodes \X (1..(MaxRestarts + 1))
Me(n) == <<n, inc[n]>>
Now(p) == inc[p[1]] = p[2]
Newest == decs[Len(decs)]
Leads(n) == lead[n] # None
Serves(n) == Leads(n) /\ Newest.leader = Me(n) /\ Newest.epoch = lead[n].epoch
Least(S) == CHOOSE x \in S : \A y \in S : x <= y
Max(x, y) == IF x > y THEN x ELSE y

\* mark: the last entry that the leader flags as redelivered. before: the last entry that earlier leaders have really
\* delivered, which the leader cannot know.
Begins(e, c) == [epoch |-> e, acked |-> [p \in Members |-> 0], proposed |-> {}, committed |-> 0, mark |-> c, before |-> delivered]

Init == \E l \in Nodes, S \in SUBSET Nodes :
  /\ l \in S
  /\ delivered = 0
  /\ decs = <<[epoch |-> 1, leader |-> <<l, 1>>, isr |-> {<<n, 1>> : n \in S}, elig |-> {}]>>
  /\ at = [n \in Nodes |-> 1] /\ first = at /\ inc = at /\ ep = at
  /\ with = [n \in Nodes |-> 0] /\ watermark = with
  /\ lead = [n \in Nodes |-> IF n = l THEN Begins(1, 0) ELSE None]

(* The leader *)

Raise(l) == /\ Leads(l) /\ watermark[l] < Entries
            /\ watermark' = [watermark EXCEPT ![l] = @ + 1]
            /\ UNCHANGED <<decs, at, first, inc, ep, with, lead, delivered>>
Ack(l, m) == /\ l # m /\ Leads(l) /\ with[m] = lead[l].epoch /\ lead[l].acked[Me(m)] < watermark[m]
             /\ lead' = [lead EXCEPT ![l].acked[Me(m)] = watermark[m]]
             /\ UNCHANGED <<decs, at, first, inc, ep, with, watermark, delivered>>
\* the in-sync set as the leader knows it, and the proposed members, have acknowledged the watermark
Commit(l) == /\ Leads(l)
             /\ LET S == (decs[at[l]].isr \cup lead[l].proposed) \ {Me(l)}
                    g == Least({watermark[l]} \cup {lead[l].acked[p] : p \in S})
                IN g > lead[l].committed /\ lead' = [lead EXCEPT ![l].committed = g]
             /\ UNCHANGED <<decs, at, first, inc, ep, with, watermark, delivered>>
Deliver(l) == /\ Serves(l) /\ delivered < lead[l].committed
              /\ delivered' = delivered + 1
              /\ UNCHANGED <<decs, at, first, inc, ep, with, watermark, lead>>
Propose(l, p) == /\ Leads(l) /\ lead[l].proposed = {} /\ p \notin decs[at[l]].isr /\ Now(p) /\ lead[l].acked[p] >= lead[l].committed
                 /\ lead' = [lead EXCEPT ![l].proposed = {p}]
                 /\ UNCHANGED <<decs, at, first, inc, ep, with, watermark, delivered>>

(* A mirror *)

Send(l, m) == /\ l # m /\ Leads(l) /\ at[m] > 0 /\ ep[m] <= lead[l].epoch /\ ~(Leads(m) /\ lead[m].epoch = lead[l].epoch)
              /\ <<with[m], watermark[m]>> # <<lead[l].epoch, watermark[l]>>
              /\ ep' = [ep EXCEPT ![m] = lead[l].epoch] /\ with' = [with EXCEPT ![m] = lead[l].epoch]
              /\ watermark' = [watermark EXCEPT ![m] = watermark[l]] /\ lead' = [lead EXCEPT ![m] = None]
              /\ UNCHANGED <<decs, at, first, inc, delivered>>

(* Decisions. Nodes apply them in order, or are sent a snapshot and miss some. *)

Apply(n, k) ==
  /\ k > at[n] /\ k >= first[n] /\ at' = [at EXCEPT ![n] = k]
  /\ LET d == decs[k]
         knew == at[n] > 0 /\ k = at[n] + 1 /\ Me(n) \in decs[at[n]].isr
         c == IF knew THEN watermark[n] ELSE Entries
     IN \/ /\ Leads(n) /\ d.leader = Me(n) /\ d.epoch = lead[n].epoch
           /\ lead' = [lead EXCEPT ![n].proposed = {}] /\ UNCHANGED <<ep, watermark>>
        \/ /\ d.leader = Me(n) /\ d.epoch >= ep[n] /\ with[n] < d.epoch /\ ~(Leads(n) /\ d.epoch = lead[n].epoch)
           /\ ep' = [ep EXCEPT ![n] = d.epoch] /\ watermark' = [watermark EXCEPT ![n] = c]
           /\ lead' = [lead EXCEPT ![n] = Begins(d.epoch, c)]
        \/ /\ d.leader # Me(n) \/ d.epoch < ep[n]
           /\ ep' = [ep EXCEPT ![n] = Max(@, d.epoch)] /\ lead' = [lead EXCEPT ![n] = None] /\ UNCHANGED watermark
  /\ UNCHANGED <<decs, first, inc, with, delivered>>

Decide(d) == Len(decs) < MaxDecisions /\ decs' = Append(decs, d)
Leave(p) == /\ p \in Newest.isr \ {Newest.leader}
            /\ \E e \in {{}, Newest.elig \cup {p}} : Decide([Newest EXCEPT !.isr = @ \ {p}, !.elig = e])
            /\ UNCHANGED <<at, first, inc, ep, with, watermark, lead, delivered>>
Join(l, p) == /\ Serves(l) /\ at[l] = Len(decs) /\ p \in lead[l].proposed /\ Now(p)
              /\ Decide([Newest EXCEPT !.isr = @ \cup {p}, !.elig = @ \ {p}])
              /\ UNCHANGED <<at, first, inc, ep, with, watermark, lead, delivered>>
Elect(p) == /\ p \in (Newest.isr \cup Newest.elig) \ {Newest.leader} /\ Now(p)
            /\ Decide([epoch |-> Newest.epoch + 1, leader |-> p, isr |-> IF p \in Newest.isr THEN Newest.isr ELSE {p}, elig |-> {}])
            /\ UNCHANGED <<at, first, inc, ep, with, watermark, lead, delivered>>
\* A disk node stays in sync when it restarts, for it has all that was confirmed.
Restart(n) ==
  /\ inc[n] <= MaxRestarts
  /\ LET now == <<n, inc[n] + 1>>
         Restarted(S) == {IF p[1] = n THEN now ELSE p : p \in S}
     IN Decide([Newest EXCEPT !.isr = Restarted(@), !.elig = Restarted(@), !.leader = IF @[1] = n THEN Nobody ELSE @])
  /\ inc' = [inc EXCEPT ![n] = @ + 1] /\ at' = [at EXCEPT ![n] = 0] /\ first' = [first EXCEPT ![n] = Len(decs) + 1]
  /\ ep' = [ep EXCEPT ![n] = Newest.epoch] /\ with' = [with EXCEPT ![n] = 0] /\ watermark' = [watermark EXCEPT ![n] = Entries]
  /\ lead' = [lead EXCEPT ![n] = None] /\ UNCHANGED delivered

Next == \/ \E n \in Nodes : Raise(n) \/ Commit(n) \/ Deliver(n) \/ Restart(n) \/ \E k \in 1..Len(decs) : Apply(n, k)
        \/ \E l, m \in Nodes : Ack(l, m) \/ Send(l, m)
        \/ \E p \in Members : Leave(p) \/ Elect(p) \/ \E l \in Nodes : Propose(l, p) \/ Join(l, p)
Spec == Init /\ [][Next]_vars

\* The current leader flags all entries that were delivered before it began.
Marked == \A n \in Nodes : Serves(n) => lead[n].mark >= lead[n].before

Symmetry == Permutations(Nodes)
=============================================================================
