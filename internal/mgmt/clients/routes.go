// Package clients has the calls of the management API that list and close connections, with their channels, consumers
// and publishers. internal/mgmt serves its Routes, and other packages of the API embed its JSON. The package knows no
// protocol: each connection.Client is shown. Users without the tag monitoring see only their own connections.
package clients

import "github.com/warrenmq/warren/internal/mgmt/rest"

// Routes returns the calls of this package.
func Routes() []rest.Route {
	return []rest.Route{
		rest.Get("vhosts/{vhost}/connections", rest.VHostReader, listConnections),
		rest.Get("vhosts/{vhost}/channels", rest.VHostReader, listChannels),

		rest.Get("connections", rest.Management, listConnections),
		rest.Get("connections/username/{user}", rest.Management, listConnections),
		rest.Delete("connections/username/{user}", rest.Management, rest.OnAllNodes(closeConnections)),
		rest.Get("connections/{connection}", rest.Management, onClient(getConnection)),
		rest.Delete("connections/{connection}", rest.Management, onClient(closeConnection)),
		rest.Get("connections/{connection}/channels", rest.Management, onClient(listConnectionChannels)),
		rest.Get("connections/{connection}/sessions", rest.Management, onClient(listConnectionSessions)),
		rest.Get("warren/sessions", rest.Management, listSessions),
		rest.Get("disconnects", rest.Management, listDisconnects),
		rest.Get("disconnects/{vhost}", rest.VHostViewer, listDisconnects),
		rest.Get("channels", rest.Management, listChannels),
		rest.Get("channels/{channel}", rest.Management, rest.OnAnyNode(getChannel)),
		rest.Get("consumers", rest.Management, listConsumers),
		rest.Get("consumers/{vhost}", rest.Management, listConsumers),

		rest.Get("stream/connections", rest.Management, listStreamConnections),
		rest.Get("stream/connections/{vhost}", rest.VHostViewer, listStreamConnections),
		rest.Get("stream/connections/{vhost}/{connection}", rest.Management, onStreamClient(getStreamConnection)),
		rest.Delete("stream/connections/{vhost}/{connection}", rest.Management, onStreamClient(closeStreamConnection)),
		rest.Get("stream/connections/{vhost}/{connection}/publishers", rest.Management,
			onStreamClient(listConnectionPublishers)),
		rest.Get("stream/connections/{vhost}/{connection}/consumers", rest.Management,
			onStreamClient(listConnectionSubscriptions)),
		rest.Get("stream/publishers", rest.Management, listStreamPublishers),
		rest.Get("stream/publishers/{vhost}", rest.Management, listStreamPublishers),
		rest.Get("stream/publishers/{vhost}/{queue}", rest.VHostViewer, listStreamPublishers),
		rest.Get("stream/consumers", rest.Management, listStreamConsumers),
		rest.Get("stream/consumers/{vhost}", rest.Management, listStreamConsumers),
	}
}
