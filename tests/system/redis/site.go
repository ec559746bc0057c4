// Gorilla's sessions with redistore, and redigo. mod.rs describes the input.
package main

import (
	"fmt"
	"net/http/httptest"
	"strings"

	"github.com/boj/redistore"
	"github.com/gomodule/redigo/redis"
)

func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}

func page(address, verb, argument string) any {
	store := must(redistore.NewRediStore(1, "tcp", address, "", []byte("test key")))
	defer store.Close()
	store.SetMaxAge(3600)
	request, response := httptest.NewRequest("GET", "/", nil), httptest.NewRecorder()
	request.Header.Set("Cookie", argument)
	session := must(store.Get(request, "session"))
	views, _ := session.Values["views"].(int)
	session.Values["views"] = views + 1
	result := session.Values["user"]
	switch verb {
	case "login":
		session.Values["user"] = argument
		must(0, session.Save(request, response))
		return strings.Split(response.Header().Get("Set-Cookie"), ";")[0]
	case "logout":
		session.Options.MaxAge = -1
		result = "ok"
	}
	return must(result, session.Save(request, response))
}

func step(address, verb, argument string) any {
	client := must(redis.DialURL("redis://" + address + "/1"))
	defer client.Close()
	switch verb {
	case "set":
		must(client.Do("SETEX", argument, 900, "cached"))
	case "get":
		return must(client.Do("GET", argument))
	case "delete":
		must(client.Do("DEL", argument))
	case "count":
		must(client.Do("SELECT", 2))
		return fmt.Sprint(must(client.Do("INCR", argument)))
	case "lock":
		if must(client.Do("SET", argument, "me", "NX", "EX", 900)) == nil {
			return "held"
		}
		return "granted"
	default:
		return page(address, verb, argument)
	}
	return "ok"
}

func main() {
	var address, verb, argument string
	for {
		if _, err := fmt.Scan(&address, &verb, &argument); err != nil {
			return
		}
		result := step(address, verb, argument)
		if result == nil {
			result = "none"
		}
		fmt.Printf("%s\n", result)
	}
}
