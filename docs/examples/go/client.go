package main

import (
	"bytes"
	"cmp"
	"context"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log"
	"maps"
	mathrand "math/rand/v2"
	"net/http"
	"net/http/httptrace"
	"os"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"
)

// ErrUnknown reports a write that may have been applied. Read the data before you repeat it.
var ErrUnknown = errors.New("the write may have been applied")

// Client follows docs/reference/http-clients.md. It is safe for concurrent use.
type Client struct {
	urls  []string
	token string
	http  *http.Client

	mutex sync.Mutex
	node  int    // the index of the URL that worked last
	scope string // the retry scope of new writes
}

// Request is one call, which may take several attempts.
type Request struct {
	Method, Path, Body string
	Header             http.Header
	Wait               time.Duration // the wait= of a long poll
}

// Response is a complete response.
type Response struct {
	Status int
	Header http.Header
	Body   []byte
}

// NewClient takes URLs separated by commas, and reads ANKYLO_TOKEN and ANKYLO_TLS_CA.
func NewClient(urls string) (*Client, error) {
	transport := http.DefaultTransport.(*http.Transport).Clone()
	if path := os.Getenv("ANKYLO_TLS_CA"); path != "" {
		pem, err := os.ReadFile(path)
		if err != nil {
			return nil, err
		}
		roots := x509.NewCertPool()
		if !roots.AppendCertsFromPEM(pem) {
			return nil, fmt.Errorf("%s has no certificate", path)
		}
		transport.TLSClientConfig = &tls.Config{RootCAs: roots}
	}
	// Without pings, HTTP/2 keeps using a connection whose machine has vanished.
	transport.HTTP2 = &http.HTTP2Config{SendPingTimeout: 5 * time.Second}
	return &Client{
		urls:  strings.Split(urls, ","),
		token: os.Getenv("ANKYLO_TOKEN"),
		http:  &http.Client{Transport: transport},
	}, nil
}

// Do retries until the request has a result, such as 200, 404 or 412, or until ctx ends.
// After an error other than ErrUnknown, nothing was applied.
func (c *Client) Do(ctx context.Context, request Request) (*Response, error) {
	header := http.Header{}
	maps.Copy(header, request.Header.Clone())
	header.Add("Prefer", "role=primary, retry-scope")
	isWrite := request.Method != http.MethodGet
	if isWrite {
		header.Set("Idempotency-Key", rand.Text())
	}
	request.Header = header
	c.mutex.Lock()
	node, scope := c.node, c.scope
	c.mutex.Unlock()

	limit, isInDoubt := 2*time.Second, false
	untrusted := map[int]bool{} // the nodes that have had a certificate error
	var failure error
	for attempt := 0; ctx.Err() == nil; attempt++ {
		if isWrite && scope != "" {
			header.Set("Ankylo-Retry-Scope", scope)
		}
		response, wasSent, err := c.attempt(ctx, c.urls[node], request, limit)
		pause := mathrand.N(50 * time.Millisecond << min(attempt, 4))
		// A write that names no scope only asks for one, and is not executed.
		mayHaveRun := isWrite && scope != "" && wasSent

		if err != nil {
			failure, isInDoubt = err, isInDoubt || mayHaveRun
			if _, ok := errors.AsType[*tls.CertificateVerificationError](err); ok {
				untrusted[node] = true
				failure = fmt.Errorf("%w; set ANKYLO_TLS_CA to the cluster's ca.pem", err)
			}
			if len(untrusted) == len(c.urls) {
				break
			}
		} else {
			status, stated := response.Status, response.Header.Get("Ankylo-Retry-Scope")
			isDenied := status == 401 || status == 403
			// A standby may not know the token yet.
			isTransient := status == 408 || status == 429 || (status >= 500 && status != 507) ||
				(isDenied && response.Header.Get("Ankylo-Role") != "")
			if stated != "" || !isTransient {
				c.mutex.Lock()
				c.node, c.scope = node, cmp.Or(stated, c.scope)
				c.mutex.Unlock()
			}
			failure = fmt.Errorf("status %d: %s", status, response.Body)
			if stated != "" && (status == 428 || status == 503) && !isInDoubt && stated != scope {
				scope = stated
				continue
			}
			if !isTransient {
				// These refusals, and those of another cluster, say nothing about an earlier attempt.
				isBlind := isDenied || status == 507 || (stated != "" && status >= 400)
				if isInDoubt && isBlind {
					break
				}
				return response, nil
			}
			var problem struct{ Retryable bool }
			isUnapplied := status < 500 || (json.Unmarshal(response.Body, &problem) == nil && problem.Retryable)
			isInDoubt = isInDoubt || (mayHaveRun && !isUnapplied)
			if seconds, err := strconv.Atoi(response.Header.Get("Retry-After")); err == nil && status == 429 {
				pause += time.Duration(seconds) * time.Second
			}
		}

		if errors.Is(err, context.DeadlineExceeded) || (err == nil && response.Status == 504) {
			limit = min(2*limit, 10*time.Minute)
		}
		node = (node + 1) % len(c.urls)
		select {
		case <-time.After(pause):
		case <-ctx.Done():
		}
	}
	if isInDoubt {
		return nil, fmt.Errorf("%w: %w", ErrUnknown, failure)
	}
	return nil, cmp.Or(failure, ctx.Err())
}

// attempt gives the node a time limit, and itself a second more to receive the response.
func (c *Client) attempt(ctx context.Context, url string, request Request, limit time.Duration) (_ *Response, wasSent bool, _ error) {
	ctx, cancel := context.WithTimeout(ctx, request.Wait+limit+time.Second)
	defer cancel()
	var isConnected atomic.Bool
	ctx = httptrace.WithClientTrace(ctx, &httptrace.ClientTrace{
		GotConn: func(httptrace.GotConnInfo) { isConnected.Store(true) },
	})
	request.Header.Set("Ankylo-Timeout", fmt.Sprintf("%dms", limit.Milliseconds()))
	response, err := c.open(ctx, url, request)
	if err != nil {
		return nil, isConnected.Load(), err
	}
	defer response.Body.Close()
	for _, warning := range response.Header.Values("Ankylo-Warning") {
		log.Print(warning)
	}
	body, err := io.ReadAll(response.Body)
	return &Response{response.StatusCode, response.Header, body}, true, err
}

// Stream opens a response without an end, such as a watch, on the working node. It fails if the node
// sends nothing for silenceMax. After a failure, or the end of the response, the next call uses the next node.
func (c *Client) Stream(ctx context.Context, path string, header http.Header, silenceMax time.Duration) (io.ReadCloser, error) {
	c.mutex.Lock()
	node := c.node
	c.mutex.Unlock()
	leave := func() {
		c.mutex.Lock()
		defer c.mutex.Unlock()
		if c.node == node && ctx.Err() == nil {
			c.node = (node + 1) % len(c.urls)
		}
	}
	header = header.Clone()
	header.Add("Prefer", "role=primary")
	attempt, cancel := context.WithCancelCause(ctx)
	silence := time.AfterFunc(silenceMax, func() {
		cancel(fmt.Errorf("%s sent nothing for %s", c.urls[node], silenceMax))
	})
	defer silence.Stop()
	response, err := c.open(attempt, c.urls[node], Request{Method: http.MethodGet, Path: path, Header: header})
	if err == nil && response.StatusCode == http.StatusOK {
		return &stream{response.Body, silence, silenceMax, cancel, leave}, nil
	}
	if err == nil {
		response.Body.Close()
		err = errors.New(response.Status)
	}
	cancel(nil)
	leave()
	return nil, err
}

type stream struct {
	body       io.ReadCloser
	silence    *time.Timer // cancels the request
	silenceMax time.Duration
	cancel     context.CancelCauseFunc
	leave      func() // moves the client to the next node
}

// Read runs the timer only while it waits, so a slow caller does not count as a silent node.
func (s *stream) Read(buffer []byte) (int, error) {
	s.silence.Reset(s.silenceMax)
	defer s.silence.Stop()
	count, err := s.body.Read(buffer)
	if err != nil {
		s.leave()
	}
	return count, err
}

func (s *stream) Close() error {
	defer s.cancel(nil)
	return s.body.Close()
}

func (c *Client) open(ctx context.Context, url string, request Request) (*http.Response, error) {
	url = strings.TrimSuffix(url, "/") + request.Path
	sent, err := http.NewRequestWithContext(ctx, request.Method, url, bytes.NewBufferString(request.Body))
	if err != nil {
		return nil, err
	}
	sent.Header = request.Header.Clone()
	if c.token != "" {
		sent.Header.Set("Authorization", "Bearer "+c.token)
	}
	return c.http.Do(sent)
}
