package rabbitmq

import (
	"cmp"
	"strings"
)

// listenerAliases maps the other names of protocols that health checks accept.
var listenerAliases = map[string]string{
	"amqp091": "amqp", "amqp0.9.1": "amqp", "amqp0-9-1": "amqp", "amqp-0-9-1": "amqp",
	"amqp10": "amqp", "amqp1.0": "amqp", "amqp1-0": "amqp",
	"amqps": "amqp/ssl", "amqp/tls": "amqp/ssl",
	"mqtt3": "mqtt", "mqtt3.1": "mqtt", "mqtt31": "mqtt", "mqtt3.1.1": "mqtt", "mqtt311": "mqtt", "mqtt5": "mqtt",
	"mqtts": "mqtt/ssl", "mqtt/tls": "mqtt/ssl",
	"stomp1.0": "stomp", "stomp1.1": "stomp", "stomp1.2": "stomp",
	"stomps": "stomp/ssl", "stomp/tls": "stomp/ssl",
	"kafka/tls": "kafka/ssl",
	"web-mqtt":  "http/web-mqtt", "web_mqtt": "http/web-mqtt", "web-mqtt/tls": "https/web-mqtt",
	"web-stomp": "http/web-stomp", "web_stomp": "http/web-stomp", "web-stomp/tls": "https/web-stomp",
	"web-amqp": "http/web-amqp", "web_amqp": "http/web-amqp", "web-amqp/tls": "https/web-amqp",
	"prometheus": "http/prometheus", "management": "http",
}

// ListenerProtocol returns the name under which the management API lists the listeners of a protocol, such as amqp/ssl
// for AMQPS.
func ListenerProtocol(name string) string {
	name = strings.ToLower(name)
	return cmp.Or(listenerAliases[name], name)
}
