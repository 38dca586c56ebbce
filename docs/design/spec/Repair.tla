------------------------------- MODULE Repair -------------------------------
(***************************************************************************)
(* The repair of one entry, by the table in mirror/repairtable.go. Any     *)
(* copies of the entry are damaged at the start. Afterwards nodes stop and *)
(* disks return errors at any moment, leaders change, and a consumer may   *)
(* acknowledge the message. A node collects the answers one at a time, so  *)
(* they may be out of date when it acts.                                   *)
(***************************************************************************)
EXTENDS Naturals, Sequences

CONSTANT Nodes

VARIABLES
    copy,    \* what each node's disk has; "loss" is a loss record
    failing, \* the node that is down, or whose disk returns errors; at most one
    leader,
    acked,   \* a consumer has acknowledged the message, or the queue has reported its loss
    round,   \* the answers that the asking node has, with that node's own holding
    calm     \* the faults have ended

vars == <<copy, failing, leader, acked, round, calm>>

Rule(here, leads, some, leaderHas, remedy) ==
    [here |-> here, leads |-> leads, some |-> some, leaderHas |-> leaderHas, remedy |-> remedy]

\* The first rule that applies decides. "" and FALSE are no conditions.
Table == <<
    Rule("",        FALSE, "intact",  "",       "fetch"),
    Rule("gone",    FALSE, "settled", "",       "drop"),
    Rule("unknown", FALSE, "",        "",       "wait"),
    Rule("",        FALSE, "unknown", "",       "wait"),
    Rule("",        TRUE,  "",        "",       "lose"),
    Rule("",        FALSE, "",        "absent", "lose"),
    Rule("",        FALSE, "",        "",       "wait") >>

Damaged == {"unreadable", "gone"}
Readable == {"intact", "loss"}
NoRound == [asker |-> {}]

\* What a node answers. "?" stands for an answer that has not arrived.
Answer(n) == IF n \in failing THEN "unknown" ELSE copy[n]
Holding(a) == CASE a \in Readable -> "intact" [] a = "?" -> "unknown" [] OTHER -> a

Applies(r, n) ==
    /\ r.here \in {"", round.answers[n]}
    /\ r.leads => round.leader = n
    /\ r.some = "" \/ \E m \in Nodes \ {n} : Holding(round.answers[m]) = r.some
    /\ r.leaderHas = "" \/ (round.leader # n /\ round.answers[round.leader] = r.leaderHas)

Remedy(n) ==
    LET first == CHOOSE i \in 1..Len(Table) : Applies(Table[i], n) /\ \A k \in 1..i-1 : ~Applies(Table[k], n)
    IN Table[first].remedy

Init ==
    /\ copy \in [Nodes -> Damaged \cup {"intact", "absent"}]
    /\ leader \in Nodes
    /\ failing = {} /\ acked = FALSE /\ round = NoRound /\ calm = FALSE

Fail == ~calm /\ \E s \in {{}} \cup {{n} : n \in Nodes} : failing' = s /\ UNCHANGED <<copy, leader, acked, round, calm>>

Calm == ~calm /\ calm' = TRUE /\ failing' = {} /\ UNCHANGED <<copy, leader, acked, round>>

\* A leader has every committed entry, so only a leader without the entry can follow one without it.
Elect(n) ==
    /\ ~calm /\ (copy[n] = "absent") = (copy[leader] = "absent")
    /\ leader' = n
    /\ UNCHANGED <<copy, failing, acked, round, calm>>

Acknowledge ==
    /\ Answer(leader) \in Readable
    /\ acked' = TRUE /\ copy' = [copy EXCEPT ![leader] = "settled"]
    /\ UNCHANGED <<failing, leader, round, calm>>

\* The leader's settlement reaches a mirror. A copy with missing entries takes no part.
Settle(n) ==
    /\ copy[leader] = "settled" /\ copy[n] \in Readable \cup {"unreadable"}
    /\ copy' = [copy EXCEPT ![n] = "settled"]
    /\ UNCHANGED <<failing, leader, acked, round, calm>>

Ask(n) ==
    /\ round = NoRound /\ copy[n] \notin {"absent", "settled"} /\ Answer(n) \notin Readable
    /\ round' = [asker |-> {n}, leader |-> leader,
                 answers |-> [m \in Nodes |-> IF m = n THEN Answer(n) ELSE "?"]]
    /\ UNCHANGED <<copy, failing, leader, acked, calm>>

Reply(m) ==
    /\ round # NoRound /\ round.answers[m] = "?"
    /\ round' = [round EXCEPT !.answers[m] = Answer(m)]
    /\ UNCHANGED <<copy, failing, leader, acked, calm>>

\* While faults last, the node may give up on the other answers. It writes no record for a settled entry.
Act(n) ==
    /\ round.asker = {n} /\ (calm => \A m \in Nodes : round.answers[m] # "?")
    /\ \E has \in CASE copy[n] = "settled" -> {"settled"}
                    [] Remedy(n) = "fetch" -> {round.answers[m] : m \in Nodes} \cap Readable
                    [] Remedy(n) = "drop" -> {"settled"}
                    [] Remedy(n) = "lose" -> {"loss"}
                    [] OTHER -> {copy[n]} :
        copy' = [copy EXCEPT ![n] = has]
    /\ round' = NoRound
    /\ UNCHANGED <<failing, leader, acked, calm>>

Next == Fail \/ Calm \/ Acknowledge \/ \E n \in Nodes : Elect(n) \/ Settle(n) \/ Ask(n) \/ Reply(n) \/ Act(n)

Spec ==
    /\ Init /\ [][Next]_vars /\ WF_vars(Calm)
    /\ \A n \in Nodes : SF_vars(Ask(n)) /\ WF_vars(Reply(n)) /\ WF_vars(Act(n)) /\ WF_vars(Settle(n))

\* No message is given up while any disk has it, even a disk that fails.
NoNeedlessLoss == (\E n \in Nodes : copy[n] = "loss") => acked \/ \A n \in Nodes : copy[n] # "intact"

\* No message disappears without a report.
NoSilentLoss == (\E n \in Nodes : copy[n] = "settled") => acked

\* When the faults have ended, no copy stays damaged.
Heals == <>[](\A n \in Nodes : copy[n] \notin Damaged)
=============================================================================
