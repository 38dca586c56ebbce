// Package torture contains tests of clusters under faults of machines, disks and networks. They run real nodes in
// network namespaces, with real clients on all of them. `make test` runs a short version, `make torture` the long one.
//
//	nodes_test.go         brokers on the hosts of internal/test/hosts
//	clients_test.go       clients and their records
//	record_test.go        analysis of the records: messages lost, duplicated, out of order, or confirmed by a minority
//	streams_test.go       readers of streams, and the analysis of their offsets
//	devices_test.go       MQTT clients with QoS 1 and 2, and their checks
//	scene_test.go         a cluster with running clients, and operations on it
//	finish_test.go        the checks at the end
//	faults_test.go        the table of faults
//	streamfaults_test.go  faults that aim at streams, and the answers that their clients must get meanwhile
//	kafka_test.go         faults under the load of Kafka's clients
//	rocketmq_test.go      the same for RocketMQ's clients, whose applications are in testdata
//	ledger_test.go        what these applications have printed, and its checks
//	matrix_test.go        the matrix of damage to one node's files: its cells, and its table
//	damage_test.go        the kinds of files, and the kinds of damage
//	cell_test.go          the course of one cell, and its verdict
//	contents_test.go      the queues and messages of a cell
//	main_test.go          flags, the short version and the table of results
package torture
