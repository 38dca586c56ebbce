package broker

import (
	"math"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/internal/broker/catalog"
	"github.com/warrenmq/warren/internal/definitions/parameter"
	"github.com/warrenmq/warren/internal/limits/quota"
	"github.com/warrenmq/warren/internal/machine/pulse"
	"github.com/warrenmq/warren/queue"
)

// Quotas returns the node's registry of quotas. Rates and max-bytes have no effect until the node starts the registry.
// Its method Throttled has the times for which publishers have waited on this node.
func (b *Broker) Quotas() *quota.Registry { return b.quotas }

// Usage returns the cluster's use of each of the vhost's limits, by the limit's name and in the limit's unit. A limit
// that is absent or negative has no entry. Usage does not wait. A rate is the average of the last two seconds, and the
// other numbers may be a quarter of a second old. A new limit gets its entry within that time too.
func (v *VHost) Usage() map[string]int64 {
	usage := v.broker.quotas.Usage(quota.Key{Kind: quota.VHost, Name: v.Name})
	if isLimited(v.Limits(), parameter.MaxQueues) {
		usage[parameter.MaxQueues] = int64(v.Table().QueueCount())
	}
	return usage
}

// UserUsage is VHost.Usage for the limits of a user.
func (b *Broker) UserUsage(user string) map[string]int64 {
	return b.quotas.Usage(quota.Key{Kind: quota.User, Name: user})
}

func isLimited(limits map[string]int64, name string) bool {
	most, ok := limits[name]
	return ok && most >= 0
}

// allLimits implements quota.Options.Limits.
func (b *Broker) allLimits() map[quota.Key]quota.Limits {
	all := map[quota.Key]quota.Limits{}
	for _, v := range b.VHosts() {
		if limits := v.Limits(); len(limits) > 0 {
			all[quota.Key{Kind: quota.VHost, Name: v.Name}] = limits
		}
	}
	for _, u := range b.Users().Users() {
		if len(u.Limits) > 0 {
			all[quota.Key{Kind: quota.User, Name: u.Name}] = u.Limits
		}
	}
	return all
}

// CountObject counts a connection or a channel that a user is about to open in v. account is the user's in v. An error
// means that the object is refused, and is for the client. Otherwise the caller must remove the object from account in
// the end. If a limit applies, CountObject waits for the numbers of the other nodes.
func (v *VHost) CountObject(account *quota.Account, user string, o quota.Object) error {
	name := parameter.MaxConnections
	if o == quota.Channel {
		name = parameter.MaxChannels
	}
	ofVHost, ofUser := v.Limits(), v.broker.limitsOf(user)
	inVHost, byUser := account.Add(o, isLimited(ofVHost, name) || isLimited(ofUser, name))
	vhostMost, vhostFull := reached(ofVHost, name, int(inVHost))
	userMost, userFull := reached(ofUser, name, int(byUser))
	if !vhostFull && !userFull {
		return nil
	}
	account.Remove(o, 1)
	switch {
	case o == quota.Connection && vhostFull:
		return amqp.LimitErrorf(amqp.NotAllowed,
			"access to vhost '%s' refused for user '%s': connection limit (%d) is reached", v.Name, user, vhostMost)
	case o == quota.Connection:
		return amqp.LimitErrorf(amqp.NotAllowed,
			"connection refused for user '%s': user connection limit (%d) is reached", user, userMost)
	case vhostFull:
		return amqp.LimitErrorf(amqp.NotAllowed,
			"number of channels opened in vhost '%s' has reached the maximum allowed limit of (%d)", v.Name, vhostMost)
	}
	return amqp.LimitErrorf(amqp.NotAllowed,
		"number of channels opened for user '%s' has reached the maximum allowed user limit of (%d)", user, userMost)
}

// storage is for admission.Copies. A vhost without the limit takes no lock.
func (v *VHost) storage() *quota.Storage {
	if !isLimited(v.Limits(), parameter.MaxBytes) {
		return nil
	}
	return v.broker.quotas.Storage(v.Name)
}

// storedBytes implements quota.Options.Stored.
func (b *Broker) storedBytes(vhosts []string) []int64 {
	b.Totals.Collect()
	all := make([]int64, len(vhosts))
	for i, name := range vhosts {
		v := b.find(name)
		if v == nil {
			continue
		}
		all[i] = v.stored.Load()
		v.eachSystemQueue(func(q *Queue) { // the statistics leave them out
			switch of := q.system.of; {
			case of.StoredBytes != nil:
				all[i] += of.StoredBytes(q.system)
			case q.Leads() && (of.LogKind == catalog.KindDelayed || of.LogKind == catalog.KindTransactions):
				all[i] += q.waitingBytes()
			}
		})
	}
	return all
}

// waitingBytes returns the bytes of the messages in a system queue. Of a transient queue only the size of whole records
// is known.
func (q *Queue) waitingBytes() int64 {
	if !q.Config().Durable {
		return q.StatsSnapshot().DiskBytes
	}
	_, bytes := q.Persistent()
	return bytes
}

// countStored updates the part that q has in the bytes of its vhost. The messages of a subscription are its stream's.
func (q *Queue) countStored(st *queue.Stats) {
	var bytes int64
	if !st.Proxied && q.Config().Subscribed == nil {
		bytes = st.ReadyBytes + st.UnackedBytes + st.DeadLetters.Bytes + st.KeptBytes
	}
	q.vhost.stored.Add(bytes - q.stored.Swap(bytes))
}

// DeliverRate returns the max-deliver-rate of the queue's policies, in messages a second; 0 if there is none.
func (q *Queue) DeliverRate() int64 { return q.Effective().deliverRate }

// OpenDeliverRate returns the queue's part in a consumer's quota.Meter, for a result of DeliverRate; nil if that result
// is 0. The caller must close it.
func (q *Queue) OpenDeliverRate(rate int64) *quota.QueueRate {
	if rate == 0 {
		return nil
	}
	return q.vhost.broker.quotas.OpenQueue(q.Number(), rate)
}

// PaceGet waits until the rates allow a delivery from q to the user, and then calls get. get may take the messages of
// one second at most, and returns how many it has taken. PaceGet returns false instead if stop is closed during the
// wait, or if gone reports that the client has left. gone may be nil.
func (a Access) PaceGet(stop <-chan struct{}, gone func() bool, q *Queue, get func(most int) int) bool {
	account := a.VHost.broker.quotas.Open(a.VHost.Name, a.User.UserName)
	defer account.Close()
	ofQueue := q.OpenDeliverRate(q.DeliverRate())
	defer ofQueue.Close()
	m := account.Quotas().DeliverMeter(ofQueue)
	if m == nil {
		get(math.MaxInt32)
		return true
	}
	defer m.Release()
	for wait := m.Admit(1, 0); wait > 0; wait = m.Admit(1, 0) {
		if !pulse.Sleep(stop, quota.Pause(wait)) || gone != nil && gone() {
			return false
		}
	}
	m.Spend(int64(get(int(min(m.Rate(), math.MaxInt32))))-1, 0)
	return true
}
