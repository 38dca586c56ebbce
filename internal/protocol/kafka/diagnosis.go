package kafka

import (
	"fmt"
	"time"

	"github.com/warrenmq/warren/internal/broker"
	"github.com/warrenmq/warren/internal/machine/clock"
	"github.com/warrenmq/warren/internal/mgmt/diagnosis"
	"github.com/warrenmq/warren/internal/protocol/kafka/groups"
)

var longTransaction = diagnosis.NewCheck("kafka_transaction_open", diagnosis.Warning, "Open Kafka transaction")

// oldestTransaction returns the oldest open transaction of a vhost whose coordinator this node leads; else nil.
func oldestTransaction(v *broker.VHost) (t *groups.Transaction, age time.Duration) {
	if q := groups.Coordinator(v); q != nil {
		t = groups.ClientOf(q.Queue).Oldest()
	}
	if t == nil {
		return nil, 0
	}
	return t, time.Duration(max(0, clock.Millis()-t.Began)) * time.Millisecond
}

// examine is diagnosis.Extension.Examine.
func examine(v *broker.VHost, threshold time.Duration, report func(*diagnosis.Check, diagnosis.Finding)) {
	t, age := oldestTransaction(v)
	if t == nil || age < threshold {
		return
	}
	f := diagnosis.Finding{
		Since:   t.Began,
		Problem: fmt.Sprintf("A Kafka transaction in vhost '%s' has been open for %s.", v.Name, age.Round(time.Second)),
		Cause: fmt.Sprintf("Its producer has neither committed nor aborted, and has a timeout of %s. Readers of its "+
			"partitions get no later messages meanwhile.", time.Duration(t.Timeout)*time.Millisecond),
		Details: fmt.Sprintf("That is the transactional id '%s' of user '%s'.", t.ID, t.Creator),
		Remedy: "Start the producer again, which ends its transaction. If it is gone for good, use " +
			"mqctl abort_kafka_transaction.",
		Commands: []string{diagnosis.CommandIn(v.Name, "list_kafka_transactions")},
	}
	if t.State != groups.Ongoing {
		f.Cause = "It is decided, but one of its partitions cannot be written."
		f.Remedy = "Repair the streams that are down or lack replicas. The transaction then ends by itself."
	}
	report(longTransaction, f)
}
