// Package messages has the calls of the management API that handle single messages: publish, get, browse, purge, move,
// copy and rewind, and traces, transactions, and the tracking records and lag of
// streams. internal/mgmt serves its Routes. The package parses requests, and forwards requests to the queue's leader.
// The broker does the work. Permissions are checked through the request's broker.Access.
package messages

import "github.com/warrenmq/warren/internal/mgmt/rest"

// Routes returns the calls of this package.
func Routes(readers []ReaderSource) []rest.Route {
	return []rest.Route{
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
		rest.Get("queues/{vhost}/{queue}/messages", rest.VHostUser, StrictQuery(onLeader(browse)), rest.Large),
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
		rest.Get("stream/lag", rest.Management, lag(readers).listLag),
		rest.Get("stream/lag/{vhost}", rest.VHostReader, lag(readers).listLag),
		rest.Get("stream/super-streams/{vhost}/{name}/lag", rest.VHostReader,
			rest.With((*rest.Request).Partitions, lag(readers).writeLag)),
	}
}
