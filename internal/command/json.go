package command

var jsonCommands []Spec
