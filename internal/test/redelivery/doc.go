// Package redelivery tests that shovels, federation links and migrations do not use up a delivery limit at their
// source. Each case runs with a Warren as the source, and most also with RabbitMQ 4, whose quorum queues drop a message
// after 20 returns. The package has only tests.
package redelivery
