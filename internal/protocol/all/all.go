// Package all links all client protocols into a program. Each registers itself with package plugin, so this is the only
// line that the broker has for it.
package all

import (
	_ "github.com/warrenmq/warren/internal/protocol/amqp091"
	_ "github.com/warrenmq/warren/internal/protocol/amqp1"
	_ "github.com/warrenmq/warren/internal/protocol/kafka"
	_ "github.com/warrenmq/warren/internal/protocol/mqtt"
	_ "github.com/warrenmq/warren/internal/protocol/rabbitstream"
	_ "github.com/warrenmq/warren/internal/protocol/rocketmq"
	_ "github.com/warrenmq/warren/internal/protocol/stomp"
)
