package diagnosis

import (
	"slices"
	"strings"
	"time"

	"github.com/warrenmq/warren/internal/mgmt/rest"
)

// A Severity says how urgent a finding is.
type Severity string

// The severities.
const (
	Critical Severity = "critical" // messages do not flow, or are lost
	Warning  Severity = "warning"
)

// A Check is a kind of finding.
type Check struct {
	Name     string // in the API and the metrics
	Severity Severity
	Title    string

	flags checkFlags
}

type checkFlags uint8

const (
	// public findings are about a node, but concern every user.
	public checkFlags = 1 << iota
	// clusterWide findings come from the cluster's state, which every node knows. They are not merged.
	clusterWide
	// ofLink findings are only for the users who may see the status of links.
	ofLink
	// cause findings replace the symptom findings of the same queue, or those without a queue.
	cause
	symptom
	// ofEvents findings are about recent events, so they stay for a while after their cause has gone.
	ofEvents
	// folded findings with the same subject have one cause, although several nodes or partitions report them.
	folded
)

// Checks lists all checks, in the order in which findings are shown: causes come before their consequences.
var Checks []*Check

func newCheck(name string, severity Severity, title string, flags checkFlags) *Check {
	c := &Check{name, severity, title, flags}
	Checks = append(Checks, c)
	return c
}

var (
	noMajority         = newCheck("no_majority", Critical, "No majority", public)
	nodeDown           = newCheck("node_down", Critical, "Node down", public|clusterWide)
	memoryAlarm        = newCheck("memory_alarm", Critical, "Memory alarm", public)
	diskAlarm          = newCheck("disk_alarm", Critical, "Disk alarm", public)
	queueDown          = newCheck("queue_down", Critical, "Queues down", clusterWide)
	queueMinority      = newCheck("queue_minority", Critical, "Too few replicas", clusterWide)
	messagesLost       = newCheck("messages_lost", Critical, "Messages lost", 0)
	queueStopped       = newCheck("queue_stopped", Critical, "Queue stopped by damage", 0)
	certificateExpired = newCheck("certificate_expired", Critical, "Certificate expired", 0)
	loginBackendDown   = newCheck("login_backend_down", Critical, "Login back end down", 0)
	connectionLimit    = newCheck("connection_limit", Critical, "Connection limit", 0)
	vhostFull          = newCheck("vhost_full", Critical, "Vhost full", clusterWide)
	partitionMissing   = newCheck("partition_missing", Critical, "Topic lacks a partition", clusterWide)
	linkDown           = newCheck("link_down", Critical, "Link down", ofLink)

	maintenance         = newCheck("maintenance", Warning, "Maintenance mode", public|clusterWide)
	upgradePending      = newCheck("upgrade_pending", Warning, "Upgrade not finalised", public|folded)
	backupFailed        = newCheck("backup_failed", Warning, "Backup failed", cause|folded)
	backupOverdue       = newCheck("backup_overdue", Warning, "No recent backup", clusterWide|symptom)
	listenersSuspended  = newCheck("listeners_suspended", Warning, "Listeners suspended", public)
	underReplicated     = newCheck("under_replicated", Warning, "Under-replicated queues", clusterWide)
	unmetHAPolicy       = newCheck("unmet_ha_policy", Warning, "Unmet HA policy", 0)
	slowNode            = newCheck("slow_node", Warning, "Slow node", 0)
	clockSkew           = newCheck("clock_skew", Warning, "Clock skew", clusterWide)
	certificateExpiring = newCheck("certificate_expiring", Warning, "Certificate expires soon", 0)
	keyUndecryptable    = newCheck("access_key_unusable", Warning, "Unusable access keys", folded)
	fileDescriptors     = newCheck("file_descriptors", Warning, "Few file descriptors", 0)
	budgetReached       = newCheck("budget_reached", Warning, "Memory budget reached", ofEvents)
	quotaReached        = newCheck("quota_reached", Warning, "Quota reached", clusterWide)
	throttled           = newCheck("throttled", Warning, "Throttled publishers", ofEvents)
	damage              = newCheck("damage", Warning, "Damage on disk", 0)
	quarantine          = newCheck("quarantine", Warning, "Quarantined messages", 0)
	linkBlocked         = newCheck("link_blocked", Warning, "Link blocked", ofLink)
	clientsRefused      = newCheck("clients_refused", Warning, "Refused clients", folded)
	requestsRefused     = newCheck("requests_refused", Warning, "Refused requests", folded)
	clientIDConflict    = newCheck("client_id_conflict", Warning, "Client id in use twice", folded)
	reconnectLoop       = newCheck("reconnect_loop", Warning, "Reconnecting clients", folded)
	sessionBacklog      = newCheck("session_backlog", Warning, "Offline sessions pile up", folded)
	stuckConsumer       = newCheck("stuck_consumer", Warning, "Stuck consumer", cause)
	clientNotReading    = newCheck("client_not_reading", Warning, "Client does not read", 0)
	declareMismatch     = newCheck("declare_mismatch", Warning, "Refused declaration", ofEvents)
	heldKey             = newCheck("held_key", Warning, "Held key", cause)
	redeliveryLoop      = newCheck("redelivery_loop", Warning, "Redelivery loop", cause|folded)
	noConsumers         = newCheck("no_consumers", Warning, "No consumers", folded)
	backlogGrows        = newCheck("backlog_grows", Warning, "Growing backlog", symptom|folded)
	subscriptionLag     = newCheck("subscription_lag", Warning, "Lagging subscription", symptom|folded)
	streamLag           = newCheck("stream_lag", Warning, "Lagging stream consumer", 0)
	messagesSkipped     = newCheck("messages_skipped", Warning, "Skipped messages", ofEvents)
	undecided           = newCheck("undecided_transactions", Warning, "Undecided transactions", 0)
	givenUp             = newCheck("transactions_given_up", Warning, "Transactions given up", ofEvents)
	unroutable          = newCheck("unroutable", Warning, "Unroutable messages", ofEvents|folded)
	messagesDropped     = newCheck("messages_dropped", Warning, "Dropped messages", ofEvents)
	deadLettersWait     = newCheck("dead_letters_wait", Warning, "Waiting dead letters", 0)
)

// A Subject is what a finding is about. A field that does not apply is "".
type Subject struct {
	VHost    string `json:"vhost,omitempty"`
	Queue    string `json:"queue,omitempty"`
	Exchange string `json:"exchange,omitempty"`
	Topic    string `json:"topic,omitempty"`
	Group    string `json:"group,omitempty"`
	Link     string `json:"link,omitempty"`
	Protocol string `json:"protocol,omitempty"` // its label in the metrics
	User     string `json:"user,omitempty"`
	Client   string `json:"client,omitempty"` // its client id, or the name that it has given to its connection
}

// A Finding is one problem. The texts are whole sentences in English, and may contain names that clients have chosen.
type Finding struct {
	Check    string   `json:"check"`
	Severity Severity `json:"severity"`
	Title    string   `json:"title"`

	Subject
	// Further parts of the subject, which change too often for a label of a metric.
	Node        string `json:"node,omitempty"`
	Connection  string `json:"connection,omitempty"` // RabbitMQ's name for the connection
	ConsumerTag string `json:"consumer_tag,omitempty"`

	Since   int64  `json:"since,omitempty"` // Unix milliseconds; 0: unknown
	Problem string `json:"problem"`
	Cause   string `json:"cause"`
	// Details continues Cause with facts that fewer users may see: parts of messages, or objects of other vhosts.
	Details  string   `json:"details,omitempty"`
	Remedy   string   `json:"remedy"`
	Commands []string `json:"commands,omitempty"` // for bash or zsh. None purges or deletes a queue

	fault replicaFault // of the queues that share the finding; zero for other findings

	owner     string     // the user of the client that the finding names; "": unknown, or there is no such client
	anonymous *anonymous // nil if the finding names no client outside its Details and notes
	notes     []note     // follow Details

	visible          func(*rest.Request) bool // nil: for all who may see the scope
	showsDefinitions bool                     // users without permissions in the vhost get the anonymous texts too
}

// OnlyFor returns f for the users only who may see its subject.
func (f Finding) OnlyFor(visible func(*rest.Request) bool) Finding {
	f.visible = visible
	return f
}

// A Report is the result of one pass on one node. It does not change.
type Report struct {
	Counts map[*Check]int // findings by check, including those that were not kept

	// Queues of the whole cluster, as this node sees them:
	QueueStates     map[string]int // by rest.Copies.State
	UnderReplicated int            // queues that accept messages, but have a replica that is down or not in sync

	at     time.Time // by package clock
	groups map[scope]*group
}

// subjectsMax limits the result of Subjects. Prometheus keeps each series for hours.
const subjectsMax = 100

// Subjects returns the numbers of a check's findings by their subjects. The zero Subject is always there. It counts
// the findings without a subject, and those beyond the first subjectsMax subjects.
func (r *Report) Subjects(c *Check) map[Subject]int {
	var all []Subject
	for s, g := range r.groups {
		for i := 0; s.check == c && i < len(g.kept); i++ {
			all = append(all, g.kept[i].Subject)
		}
	}
	slices.SortStableFunc(all, func(a, b Subject) int { return strings.Compare(a.VHost, b.VHost) })
	counts := map[Subject]int{{}: r.Counts[c]}
	for _, s := range all {
		if len(counts) <= subjectsMax || counts[s] > 0 {
			counts[s]++
			counts[Subject{}]--
		}
	}
	return counts
}

// A scope is a check in one vhost, or outside the vhosts.
type scope struct {
	check *Check
	vhost string
}

// keptMax limits the findings that a Report keeps of each scope. So one vhost cannot hide the findings of another.
const keptMax = 100

// A group holds the findings of one scope.
type group struct {
	kept    []Finding
	omitted int
}
