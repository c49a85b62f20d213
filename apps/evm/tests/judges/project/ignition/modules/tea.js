import { buildModule } from "@nomicfoundation/hardhat-ignition/modules";

export default buildModule("Tea", (module) => {
  const tea = module.contract("Tea", [module.getAccount(0)]);
  module.call(tea, "transfer", ["0x0000000000000000000000000000000000001001", 7n]);
  return { tea };
});
