// Express as its tutorials have it: sessions in memory, and no word about caching.

import { createHash } from "node:crypto";
import { EventEmitter, once } from "node:events";
import { setTimeout as sleep } from "node:timers/promises";

import express from "express";
import session from "express-session";
import multer from "multer";
import { Server } from "socket.io";

const app = express();
const events = new EventEmitter();
const state = { broken: false, asked: 0, polling: 0, listening: 0, meeting: 0 };

// Those before the sessions set no cookies.
app.get("/state", (_, res) => res.set("Cache-Control", "no-store").json(state));
app.get("/counter", (_, res) => res.set("Cache-Control", "max-age=600").send(`${++state.asked}`));
app.get("/report", async (_, res) => res.send(await sleep(35_000, "the report")));
app.put("/digest", async (req, res) => {
  const hash = createHash("sha256");
  for await (const chunk of req) hash.update(chunk);
  res.send(hash.digest("hex"));
});

app.use(session({ secret: "test", resave: false, saveUninitialized: true }), express.urlencoded());
app.get("/", (_, res) => res.send('<script src="/socket.io/socket.io.js"></script>Welcome'));
app.get("/news", (_, res) => res.send("News"));
app.post("/login", (req, res) => {
  req.session.user = req.body.user;
  res.redirect("/account");
});
app.post("/logout", (req, res) => req.session.destroy(() => res.redirect("/account")));
app.get("/account", (req, res) => {
  if (state.broken) throw new Error("the database is away");
  if (req.session.user) res.send(`Account of ${req.session.user}`);
  else res.sendStatus(401);
});
app.post("/broken", (req, res) => res.send((state.broken = req.body.is === "yes")));
app.post("/upload", multer().single("file"), (req, res) => res.send(req.file.buffer));

// A slow page, which tells whether all `of` visitors were being served at one time.
app.get("/meet", async (req, res) => {
  const met = once(events, "met").then(() => "together");
  if (++state.meeting === Number(req.query.of)) events.emit("met");
  const how = await Promise.race([met, sleep(15_000, "alone")]);
  state.meeting--;
  res.status(Number(req.query.status ?? 200)).send(`${req.session.user} ${how}`);
});

app.post("/say", (req, res) => res.send(events.emit("said", req.body.text)));
app.get("/poll", async (_, res) => {
  state.polling++;
  const [text] = await Promise.race([once(events, "said"), sleep(20_000, ["nothing"])]);
  state.polling--;
  res.send(text);
});
app.get("/events", (_, res) => {
  const send = (text) => res.write(`data: ${text}\n\n`);
  res.type("text/event-stream").flushHeaders();
  state.listening++;
  events.on("said", send);
  res.on("close", () => {
    state.listening--;
    events.off("said", send);
  });
});

const io = new Server(app.listen(process.env.PORT, "127.0.0.1"));
io.on("connection", (socket) => {
  socket.on("echo", (value, answer) => answer(value));
  socket.on("say", (text) => io.emit("news", text));
  socket.on("disconnect", () => io.emit("news", `${socket.handshake.auth.name} left`));
});
