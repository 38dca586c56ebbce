// Package rocketmq serves RocketMQ's remoting protocol.
package rocketmq
