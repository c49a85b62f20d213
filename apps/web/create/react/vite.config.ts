import react from "@vitejs/plugin-react";
import { defineConfig } from "vite";

export default defineConfig({
  plugins: [react()],
  build: { chunkSizeWarningLimit: 1000 },
  resolve: {
    // src/journal.ts loads Automerge's WebAssembly, also for libraries such as editors' bindings.
    alias: [{ find: /^@automerge\/automerge(-repo)?$/, replacement: "$&/slim" }],
  },
  // `aether app run . --proxy http://127.0.0.1:5173` expects the server here.
  server: { host: "127.0.0.1", port: 5173, strictPort: true },
});
