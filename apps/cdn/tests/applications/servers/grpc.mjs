// A gRPC service with each kind of call. Its messages are plain text, so it needs no schema.

import grpc from "@grpc/grpc-js";

const method = (name, requestStream, responseStream) => ({
  path: `/test.Words/${name}`,
  requestStream,
  responseStream,
  requestSerialize: (text) => Buffer.from(text),
  responseSerialize: (text) => Buffer.from(text),
  requestDeserialize: String,
  responseDeserialize: String,
});

export const service = {
  shout: method("Shout", false, false),
  spell: method("Spell", false, true),
  join: method("Join", true, false),
  talk: method("Talk", true, true),
};

const calls = {
  shout({ request }, answer) {
    if (request === "?") return answer({ code: grpc.status.INVALID_ARGUMENT, details: "no word" });
    answer(null, request.toUpperCase(), grpc.Metadata.fromHttp2Headers({ cost: "7" }));
  },
  spell(call) {
    for (const letter of call.request) call.write(letter);
    call.emit("error", { code: grpc.status.OUT_OF_RANGE, details: "no more" });
  },
  join: async (call, answer) => answer(null, (await call.toArray()).join("+")),
  talk: (call) => call.on("data", (word) => call.write(`${word}!`)).on("end", () => call.end()),
};

if (process.argv[2] === "serve") {
  const server = new grpc.Server();
  server.addService(service, calls);
  const plain = grpc.ServerCredentials.createInsecure();
  server.bindAsync(`127.0.0.1:${process.env.PORT}`, plain, (error) => {
    if (error) throw error;
  });
}
