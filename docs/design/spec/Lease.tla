-------------------------------- MODULE Lease --------------------------------
(* Mirrored queues: deliveries. A confirm needs the mirrors, which fence a former leader. A delivery involves no      *)
(* other node. So a node delivers only while its lease lasts (mirror/lease.go). Leadership moves only when the old    *)
(* leader's lease has expired, when its process is dead, or when it has stepped down and asked for the move.          *)
(*                                                                                                                    *)
(* The model has no clock. A lease may expire at its holder at any moment, and expires at the granter only            *)
(* afterwards. In the code, LeaseHeld, LeaseGiven and the moments from which they are counted ensure this order.      *)
EXTENDS Naturals
CONSTANTS Nodes, MaxEpoch

VARIABLES cfg,     \* what is decided: epoch and leader
          grant,   \* grant[n]: n's lease has not expired at the granter
          offer,   \* offer[n]: a lease that n was granted when this was the epoch, and may not use yet; 0: none
          lease,   \* lease[n]: n may deliver
          knows,   \* knows[n]: the epoch of the newest decision that n has applied
          serves,  \* serves[n]: the epoch in which n leads the queue, 0 if it does not lead
          rests    \* rests[n]: n has stopped delivering so that another node can lead
vars == <<cfg, grant, offer, lease, knows, serves, rests>>

Init == /\ \E l \in Nodes : cfg = [epoch |-> 1, leader |-> l]
        /\ grant = [n \in Nodes |-> FALSE] /\ offer = [n \in Nodes |-> 0] /\ lease = grant
        /\ knows = offer /\ serves = offer /\ rests = grant

Apply(n) == /\ knows[n] < cfg.epoch
            /\ knows' = [knows EXCEPT ![n] = cfg.epoch] /\ rests' = [rests EXCEPT ![n] = FALSE]
            /\ serves' = [serves EXCEPT ![n] = IF cfg.leader = n THEN cfg.epoch ELSE 0]
            /\ UNCHANGED <<cfg, grant, offer, lease>>
Renew(n) == /\ grant' = [grant EXCEPT ![n] = TRUE] /\ offer' = [offer EXCEPT ![n] = cfg.epoch]
            /\ UNCHANGED <<cfg, lease, knows, serves, rests>>
\* A node may use a lease only when it knows all decisions from before the grant.
Use(n) == /\ offer[n] > 0 /\ knows[n] >= offer[n]
          /\ lease' = [lease EXCEPT ![n] = TRUE] /\ offer' = [offer EXCEPT ![n] = 0]
          /\ UNCHANGED <<cfg, grant, knows, serves, rests>>
End(n) == /\ lease' = [lease EXCEPT ![n] = FALSE] /\ offer' = [offer EXCEPT ![n] = 0]
          /\ UNCHANGED <<cfg, grant, knows, serves, rests>>
Over(n) == /\ ~lease[n] /\ offer[n] = 0 /\ grant' = [grant EXCEPT ![n] = FALSE]
           /\ UNCHANGED <<cfg, offer, lease, knows, serves, rests>>
Rest(n) == /\ serves[n] > 0 /\ rests' = [rests EXCEPT ![n] = TRUE]
           /\ UNCHANGED <<cfg, grant, offer, lease, knows, serves>>
Elect(p) == /\ cfg.epoch < MaxEpoch
            /\ ~grant[cfg.leader] \/ (serves[cfg.leader] = cfg.epoch /\ rests[cfg.leader])
            /\ cfg' = [epoch |-> cfg.epoch + 1, leader |-> p]
            /\ UNCHANGED <<grant, offer, lease, knows, serves, rests>>
\* A starting process does not lead by an earlier decision. If the previous incarnation led, a leader is elected at once.
Restart(n, p) == /\ lease' = [lease EXCEPT ![n] = FALSE] /\ offer' = [offer EXCEPT ![n] = 0]
                 /\ serves' = [serves EXCEPT ![n] = 0] /\ rests' = [rests EXCEPT ![n] = FALSE]
                 /\ knows' = [knows EXCEPT ![n] = cfg.epoch]
                 /\ IF cfg.leader = n THEN cfg.epoch < MaxEpoch /\ cfg' = [epoch |-> cfg.epoch + 1, leader |-> p] ELSE cfg' = cfg
                 /\ UNCHANGED grant

Next == \/ \E n \in Nodes : Apply(n) \/ Renew(n) \/ Use(n) \/ End(n) \/ Over(n) \/ Rest(n) \/ Elect(n)
        \/ \E n, p \in Nodes : Restart(n, p)
Spec == Init /\ [][Next]_vars

Delivers(n) == serves[n] > 0 /\ lease[n] /\ ~rests[n]
\* No node delivers while another node delivers, or after a newer leader may have delivered.
OneDelivers == \A n, m \in Nodes : n # m /\ Delivers(n) => ~Delivers(m)
NoneIsLate == \A n, m \in Nodes : Delivers(n) => serves[m] <= serves[n]
==============================================================================
