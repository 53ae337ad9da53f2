package fsm

// DropWorkspace makes a machine apply entries without a workspace.
func DropWorkspace(m *Machine) { m.applier.tx.workspace = nil }
