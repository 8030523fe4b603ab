base: teacher.yml
name: adapting
model_type: AdaptingModel
imports: [my_lab.feature_net, my_lab.adapting]
adaptation: {steps: 5, lr: 1e-4}
