// Package args interprets the arguments of queue.declare. It validates the arguments, and checks that a redeclaration
// is equivalent. It combines the arguments with policies into a queue's settings and the placement of its mirrors.
// internal/broker calls this package.
//
// A new argument is a row in queueArguments, and a line in Resolved.Settings if the queue has to know it. Shovels
// have a list of the names, in package parameter. Errors are *amqp.Error with RabbitMQ's wording.
//
// The results depend on nothing but the parameters, so all nodes of a cluster compute the same results. The package
// keeps no state, knows no vhost, and does not choose which policy applies.
package args
