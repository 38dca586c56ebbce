// Package all links the settings of all client protocols into a program that reads settings and has no broker, as mqctl
// does. The broker gets them with the protocols.
package all

import (
	_ "github.com/warrenmq/warren/internal/protocol/amqp1/settings"
	_ "github.com/warrenmq/warren/internal/protocol/kafka/settings"
	_ "github.com/warrenmq/warren/internal/protocol/mqtt/settings"
	_ "github.com/warrenmq/warren/internal/protocol/rocketmq/settings"
	_ "github.com/warrenmq/warren/internal/protocol/stomp/settings"
)
