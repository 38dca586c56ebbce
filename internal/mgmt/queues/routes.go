// Package queues has the calls of the management API that list, declare, change and delete queues, streams and
// subscriptions. internal/mgmt serves its Routes. Every node knows a queue's definition, but only the queue's leader
// knows its statistics, so the handlers fetch the statistics from other nodes. Calls about a queue's messages are in
// package messages.
package queues

import "github.com/warrenmq/warren/internal/mgmt/rest"

// Routes returns the calls of this package.
func Routes() []rest.Route {
	return []rest.Route{
		rest.Get("queues", rest.Management, listQueues),
		rest.Get("queues/detailed", rest.Management, listQueues),
		rest.Get("queues/{vhost}", rest.VHostReader, listQueues),
		rest.Get("queues/{vhost}/{queue}", rest.VHostReader, rest.WithQueue(getQueue)),
		rest.Put("queues/{vhost}/{queue}", rest.VHostUser, putQueue),
		rest.Patch("queues/{vhost}/{queue}", rest.VHostUser, patchQueue),
		rest.Delete("queues/{vhost}/{queue}", rest.VHostUser, deleteQueue),
		rest.Get("queue-aliases", rest.Management, listAliases),
		rest.Get("queue-aliases/{vhost}", rest.VHostReader, listAliases),
		rest.Delete("queue-aliases/{vhost}/{alias}", rest.VHostUser, deleteAlias),
		rest.Post("queues/{vhost}/{queue}/actions", rest.Admin, queueAction),
		rest.Get("queues/{vhost}/{queue}/subscriptions", rest.VHostReader, rest.WithQueue(listSubscriptions)),
		rest.Get("stream/super-streams/{vhost}/{name}/partitions", rest.VHostReader,
			rest.With((*rest.Request).Partitions, WriteList)),
		rest.Get("queues/quorum/{vhost}/{queue}/status", rest.VHostReader, getQuorumStatus),
		rest.Post("queues/quorum/{vhost}/{queue}/replicas/add", rest.Admin, refuseManualPlacement),
		rest.Delete("queues/quorum/{vhost}/{queue}/replicas/delete", rest.Admin, refuseManualPlacement),
		rest.Post("queues/quorum/replicas/on/{node}/grow", rest.Admin, refuseManualPlacement),
		rest.Delete("queues/quorum/replicas/on/{node}/shrink", rest.Admin, refuseManualPlacement),

		rest.Post("warren/queues", rest.Management, listQueuesByNumber, rest.Unaudited),
		rest.Get("warren/queues/{vhost}/{queue}/consumers", rest.VHostUser, listLocalConsumers),
		rest.Get("warren/queues/{vhost}/{queue}/sync", rest.VHostReader, rest.WithQueue(getSyncState)),
	}
}
