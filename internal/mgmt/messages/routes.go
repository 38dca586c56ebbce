// Package messages has the calls of the management API that handle single messages: publish, get, browse, search, tail,
// purge, move, copy and rewind, and traces, transactions, and the tracking records and lag of
// streams. internal/mgmt serves its Routes. The package parses requests, and forwards requests to the queue's leader.
// The broker does the work. Permissions are checked through the request's broker.Access.
package messages

import (
	"github.com/warrenmq/warren/internal/mgmt/groups"
	"github.com/warrenmq/warren/internal/mgmt/payload"
	"github.com/warrenmq/warren/internal/mgmt/rest"
	"github.com/warrenmq/warren/internal/mgmt/topics"
)

// An API has the calls of this package. Other packages show messages through its methods.
type API struct {
	Groups  *groups.API
	Decoder *payload.Decoder
	tails   tailCounts
}

// Routes returns the calls of this package.
func (api *API) Routes() []rest.Route {
	return []rest.Route{
		rest.Get("queues/{vhost}/{queue}/tail", rest.VHostUser, StrictQuery(rest.WithQueue(api.tailQueue))),
		rest.Get("exchanges/{vhost}/{exchange}/tail", rest.VHostUser, StrictQuery(api.tailExchange)),
		rest.Get("topics/{vhost}/{name}/tail", rest.VHostUser, StrictQuery(rest.With(topics.Find, api.tailTopic))),
		rest.Get("topics/{vhost}/{name}/messages", rest.VHostUser,
			StrictQuery(rest.With(topics.Find, api.searchTopic)), rest.Large),
		rest.Post("topics/{vhost}/{name}/publish", rest.VHostUser, rest.With(topics.Find, publishToTopic),
			rest.Unaudited),
		rest.Get("traces", rest.VHostMonitor, listTraces),
		rest.Get("traces/{vhost}", rest.VHostMonitor, listTraces),
		rest.Get("traces/{vhost}/{name}", rest.VHostMonitor, getTrace),
		rest.Put("traces/{vhost}/{name}", rest.Admin, putTrace),
		rest.Delete("traces/{vhost}/{name}", rest.Admin, deleteTrace),
		rest.Get("traced-messages/{vhost}", rest.VHostMonitor, listTracedMessages, rest.Large),
		rest.Get("traced-messages/{vhost}/{id}", rest.VHostMonitor, getTracedMessage, rest.Large),

		rest.Post("exchanges/{vhost}/{exchange}/publish", rest.VHostUser, publish, rest.Unaudited),
		rest.Get("exchanges/{vhost}/{exchange}/messages", rest.VHostUser, browseDelayed, rest.Large),

		rest.Delete("queues/{vhost}/{queue}/contents", rest.VHostUser, StrictQuery(rest.WithQueue(purgeQueue))),
		rest.Post("queues/{vhost}/{queue}/get", rest.VHostUser, getMessages, rest.Large),
		rest.Get("queues/{vhost}/{queue}/peek/{position}", rest.VHostUser, onLeader(peek), rest.Large),
		rest.Get("queues/{vhost}/{queue}/messages", rest.VHostUser, StrictQuery(onLeader(api.browse)), rest.Large),
		rest.Delete("queues/{vhost}/{queue}/messages", rest.VHostUser, StrictQuery(purgeSome), rest.Large),
		rest.Get("queues/{vhost}/{queue}/dead-letters", rest.VHostUser,
			StrictQuery(onLeader(listDeadLetters)), rest.Large),
		rest.Get("queues/{vhost}/{queue}/keys", rest.VHostUser, onLeader(listHeldKeys)),
		rest.Get("queues/{vhost}/{queue}/selectors", rest.VHostReader, onLeader(listSelectors)),
		rest.Delete("queues/{vhost}/{queue}/tracking", rest.VHostUser, onLeader(deleteTracking)),
		rest.Post("queues/{vhost}/{queue}/rewind", rest.VHostUser, onLeader(rewind)),
		rest.Post("queues/{vhost}/{queue}/move", rest.VHostUser, onLeader(transferMessages(false)), rest.Large),
		rest.Post("queues/{vhost}/{queue}/copy", rest.VHostUser, onLeader(transferMessages(true)), rest.Large),

		rest.Get("transactions", rest.Management, listTransactions),
		rest.Get("transactions/{vhost}", rest.VHostReader, onTransactionLeader(listTransactions)),
		rest.Post("transactions/{vhost}", rest.VHostUser, onTransactionLeader(decideAll)),
		rest.Get("transactions/{vhost}/{id}", rest.VHostReader, onTransactionLeader(getTransaction)),
		rest.Post("transactions/{vhost}/{id}", rest.VHostUser, onTransactionLeader(decide)),

		rest.Get("stream/{vhost}/{queue}/tracking", rest.VHostViewer, getTracking),
		rest.Get("stream/lag", rest.Management, api.listLag),
		rest.Get("stream/lag/{vhost}", rest.VHostReader, api.listLag),
		rest.Get("stream/super-streams/{vhost}/{name}/lag", rest.VHostReader,
			rest.With((*rest.Request).Partitions, api.writeLag)),
	}
}
