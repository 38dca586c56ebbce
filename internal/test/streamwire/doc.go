// Package streamwire tests the stream protocol on the wire. It has only tests, and its own encoder and decoder, so that
// a mistake in internal/protocol/rabbitstream/wire cannot hide itself.
//
// The scripts in testdata/stream-protocol, in the format of internal/test/script, are played to Warren, and with -full
// also to a cluster and to RabbitMQ. Their results are RabbitMQ's. Where Warren differs on purpose, a line
// "-- Warren: reason" and its result follow. Files named warren-*.txt have only Warren's results, and slow-*.txt need
// -full. To record a new scenario, write RabbitMQ's part first:
//
//	go test ./internal/test/streamwire -full -rewrite -run TestRabbitMQ/FILE
//	go test ./internal/test/streamwire -rewrite -run 'TestWarren$/FILE'
//
// Each scenario has a new vhost v and a new user u with password p and all permissions there. Commands:
//
//	open a [user=u] [vhost=v] [frame-max=n] [heartbeat=s]   connects and shakes hands; only refusals are shown
//	dial a                   only connects
//	a COMMAND FIELD…         sends a frame, see commands, and waits for its response or its confirms
//	a COMMAND FIELD… &       does not wait
//	do a COMMAND FIELD…      shows the response and the confirms only if they are refusals
//	a frame HEX…             sends these bytes with their size; "a bytes HEX…" without
//	a await TEXT             waits until the result of a contains the text
//	a await closed           after the server's Close, the end of the connection is only shown by this command
//	a drop                   closes the socket
//	a hold                   stops the round trips that end each block, because the broker may not read
//	http METHOD PATH [JSON]  calls the management API
//	alarm disk|memory on|off
//	mark NAME                remembers a time between two chunks, for the offset time=NAME
//
// A result has the frames of each connection in the order of arrival, followed by the confirms of each publisher and
// the messages of each subscription. The protocol does not promise how these are grouped in frames and chunks, so the
// result does not show it. A message that is published after the previous one's confirm begins a new chunk.
//
// The other tests send input that RabbitMQ is no model for, and check that Warren's memory stays bounded, that other
// clients are served, and that nothing is left afterwards.
package streamwire
