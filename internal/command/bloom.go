package command

var bloomCommands []Spec
