// Joins the example's main.go, and runs only its watch, until the value "end".
package main

import (
	"fmt"
	"os"
)

func init() {
	client = must(NewClient(os.Getenv("ANKYLO_URL")))
	watch("0", func(change entry) bool {
		fmt.Println("watch:", change.Value)
		return change.Value != "end"
	})
	os.Exit(0)
}
