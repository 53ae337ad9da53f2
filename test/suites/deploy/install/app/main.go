// Command app is a minimal embedding application, which the install suite builds in a separate module.
package main

import (
	"context"
	"fmt"
	"log"
	"os"

	"redoubt"
	"redoubt/server"
)

func main() {
	node, err := redoubt.Open(redoubt.Config{DataDir: os.Args[1], RaftListen: "127.0.0.1:0"})
	if err != nil {
		log.Fatal(err)
	}
	length, err := node.Do(context.Background(), "APPEND", "greeting", "hello").Int()
	if err != nil {
		log.Fatal(err)
	}
	if err := server.New(server.Config{}, node.Table(), node.Engine()).Close(); err != nil {
		log.Fatal(err)
	}
	fmt.Println(length)
	if err := node.Close(); err != nil {
		log.Fatal(err)
	}
}
