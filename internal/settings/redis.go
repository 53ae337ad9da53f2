package settings

import (
	"errors"
	"fmt"

	"redoubt/internal/interop/redisconf"
)

// notAsRedis are the settings that a node cannot have while it runs as redis-server.
var notAsRedis = []string{"config", "id", "cluster", "join", "shard-of", "raft-advertise", "listen-also", "aclfile"}

// LoadRedis returns the settings for the arguments of redis-server. They override the environment, which may add the
// settings that Redis lacks.
func LoadRedis(in Input, args []string) (*Node, error) {
	converted, err := redisconf.ConvertArgs(args, in.Env.Stdin())
	if err != nil {
		return nil, err
	}
	for _, name := range notAsRedis {
		if values, variable := in.lookup(Setting{Name: name}); values != nil && values[0] != "" {
			return nil, fmt.Errorf("%s cannot be used with redis-server, which runs a single node by Redis's "+
				"settings: remove it, or start the program as redoubt", variable)
		}
	}
	parsed, err := parseFile("the converted configuration", []byte(converted.Settings()), in)
	if err != nil {
		return nil, err
	}
	in.Flags = make(map[string][]string)
	for name, value := range parsed.values {
		in.Flags[name] = []string{value}
	}
	n, err := loadWith(file{parameters: parsed.parameters}, in)
	if err != nil {
		return nil, err
	}
	if n.Server.RequirePass != "" && converted.Users != "" {
		return nil, errors.New("REDOUBT_REQUIREPASS cannot be combined with Redis's users or renamed commands: " +
			"use --requirepass")
	}
	n.Redis = converted
	n.setEnv(in.Env, converted.Persistence.Dir) // Redis's files share the volume
	return n, nil
}
