package redoubt

import (
	"redoubt/internal/cluster/nodeinfo"
	"redoubt/internal/command"
	"redoubt/internal/node"
	"redoubt/internal/node/replica"
	"redoubt/raftnode"
)

// Engine returns the store to pass to server.New, which is the only use for it. A node supports one server at a time.
func (n *Node) Engine() *node.Node { return n.node }

// Table returns the node's built-in and custom commands, to pass to server.New.
func (n *Node) Table() *command.Table { return n.node.Table() }

// Figures returns this node's metrics without contacting any other node.
func (n *Node) Figures() Figures { return n.node.Figures() }

// These types describe the metrics that package metrics exports to Prometheus.
type (
	// Figures holds a node's metrics since it was opened.
	Figures = node.Figures
	// EngineFigures holds the metrics for one of the node's two Pebble databases.
	EngineFigures = replica.EngineFigures
	// Event identifies a kind of timed background operation.
	Event = nodeinfo.Event
	// Peer describes the connection to another member.
	Peer = raftnode.Peer
)
