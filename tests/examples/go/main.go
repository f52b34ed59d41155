// Replaces the example's main.go: the Go form of the loop in counting_clients.ts.
package main

import (
	"context"
	"encoding/json"
	"fmt"
	"log"
	"net/http"
	"os"
	"strconv"
	"time"
)

func main() {
	client, err := NewClient(os.Getenv("ANKYLO_URL"))
	check(err)
	rounds, err := strconv.Atoi(os.Getenv("ROUNDS"))
	check(err)
	timeout, err := time.ParseDuration(os.Getenv("TIMEOUT"))
	check(err)
	call := func(method, path, body string) []byte {
		ctx, cancel := context.WithTimeout(context.Background(), timeout)
		defer cancel()
		header := http.Header{"Content-Type": {"application/json"}, "Prefer": {"handling=strict"}}
		response, err := client.Do(ctx, Request{Method: method, Path: path, Body: body, Header: header})
		check(err)
		if response.Status != http.StatusOK {
			log.Fatalf("%s", response.Body)
		}
		return response.Body
	}
	for range rounds {
		var added struct{ Results []int }
		body := `{"checks": null, "mutations": [{"op": "add", "key": "app/go", "value": 1}]}`
		check(json.Unmarshal(call("POST", "/v1/txn", body), &added))
		fmt.Printf("counted %d %s\n", added.Results[0], call("GET", "/v1/kv/app/go", ""))
		time.Sleep(20 * time.Millisecond)
	}
}

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}
