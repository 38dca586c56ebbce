// Package versions has Warren's release, the cluster versions that this program supports, and the features that each
// cluster version adds. It has no I/O: internal/cluster/consensus decides the cluster version, and the broker's Gate
// enforces it.
//
// A cluster, and a single node too, has a cluster version apart from the releases that its nodes run. A program writes
// and sends only what that cluster version includes. So each node can go back to an earlier release until an operator,
// or a timer, finalises the upgrade. docs/decisions/0037-cluster-version.md has the reasons, and docs/design/recipes.md
// the steps for a new feature.
package versions

// Release is the release that this source is, or is based on. The Makefile reads this line.
const Release = "0.2.0"

// First is the cluster version of the first release. Lower numbers belong to builds from before that release. Their
// data folders are converted, and their nodes are refused.
const First = 11

// A Feature is anything that a program of an earlier cluster version would misread, or would not apply in the same way.
// The zero Feature belongs to all cluster versions.
type Feature struct {
	Name    string // as the subject of a sentence: "the queue argument x-foo"
	Version int    // the first cluster version with the feature
}

// The table of features. The highest number in it is the newest cluster version.
var (
	QueueChanges = Add(12, "changing a queue's arguments, type or name")

	DeclareMismatch = Add(12, "the policy key declare-mismatch")

	Quotas = Add(12, "a quota for rates or bytes")

	AMQP10 = Add(12, "the protocol AMQP 1.0")

	MQTT = Add(12, "the protocol MQTT")

	STOMPTransactions = Add(12, "a transaction of STOMP") // it is an atomic commit, which came with AMQP10

	Kafka = Add(12, "Kafka's protocol")

	EntryIDs = Add(12, "the choice of a queue's copy") // and records with their kind, epoch and index

	UnloggedQueues = Add(12, "an exclusive queue outside the log of definitions")

	// MergedRestores lets a restore add offsets, sessions, retained and delayed messages to those that a vhost has.
	MergedRestores = Add(12, "a restore into an existing exchange")

	RocketMQ = Add(13, "RocketMQ's protocol")

	AccessKeys = Add(13, "an access key")
)

// features are the results of Add.
var features []Feature

// Add registers a feature. It may be called only while the program is initialised.
func Add(version int, name string) Feature {
	f := Feature{name, version}
	features = append(features, f)
	return f
}

// Newest returns the newest cluster version that this program supports.
func Newest() int {
	newest := First
	for _, f := range features {
		newest = max(newest, f.Version)
	}
	return newest
}

// A Program is what a node reports about the program that it runs.
type Program struct {
	Release        string // "" for a build from before the first release
	Oldest, Newest int    // the cluster versions that the program supports
}

// This returns the running program, which calls itself release. It supports all cluster versions since First, so that
// a cluster may skip releases, and need never finalise.
func This(release string) Program { return Program{release, First, Newest()} }

// Supports reports whether p can run in a cluster of that version. The zero Program supports First.
func (p Program) Supports(version int) bool {
	return max(p.Oldest, First) <= version && version <= max(p.Newest, First)
}

// RabbitMQ is the version of RabbitMQ that Warren reports to clients and tools.
const RabbitMQ = "3.13.7"
